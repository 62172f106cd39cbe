package peer

import (
	"crypto/tls"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"ashlar/s3gw/policy"
)

func proxies(t testing.TB, list ...string) Proxies {
	t.Helper()
	p, err := ParseProxies(list)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// request is one from remote, with headers as "Name: value".
func request(remote string, headers ...string) *http.Request {
	r := &http.Request{RemoteAddr: remote, Header: http.Header{}}
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	return r
}

func TestWhoTheClientIs(t *testing.T) {
	t.Parallel()
	trusted := proxies(t, "10.0.0.1", "10.0.0.2", "fd00::/8")
	for _, c := range []struct {
		name    string
		remote  string
		headers []string
		want    string
		scheme  string
		proxy   string
	}{
		{"directly", "203.0.113.5:4711", nil, "203.0.113.5:4711", "http", ""},
		{"IPv6 with a zone", "[fe80::1%eth0]:4711", nil, "[fe80::1]:4711", "http", ""},
		{"IPv4 in IPv6", "[::ffff:203.0.113.5]:4711", nil, "203.0.113.5:4711", "http", ""},
		{"a stranger's headers", "203.0.113.5:1", []string{"X-Forwarded-For: 10.9.9.9", "X-Forwarded-Proto: https", "X-Real-Ip: 10.9.9.9", "Forwarded: for=10.9.9.9;proto=https"},
			"203.0.113.5:1", "http", ""},
		{"a proxy that says nothing", "10.0.0.1:1", nil, "10.0.0.1:1", "http", ""},
		{"a proxy", "10.0.0.1:1", []string{"X-Forwarded-For: 203.0.113.5", "X-Forwarded-Proto: https"}, "203.0.113.5", "https", "10.0.0.1"},
		{"a client that lies to its proxy", "10.0.0.1:1", []string{"X-Forwarded-For: 192.0.2.1, 203.0.113.5", "X-Forwarded-Proto: http"}, "203.0.113.5", "http", "10.0.0.1"},
		{"a lie on a line of its own", "10.0.0.1:1", []string{"X-Forwarded-For: 192.0.2.1", "X-Forwarded-For: 203.0.113.5"}, "203.0.113.5", "http", "10.0.0.1"},
		{"a lie of the scheme", "10.0.0.1:1", []string{"X-Forwarded-For: 203.0.113.5", "X-Forwarded-Proto: https, http"}, "203.0.113.5", "http", "10.0.0.1"},
		{"a lie in the other headers", "10.0.0.1:1", []string{"X-Forwarded-For: 203.0.113.5", "X-Real-Ip: 192.0.2.1", "Forwarded: for=192.0.2.1;proto=https"}, "203.0.113.5", "http", "10.0.0.1"},
		{"two proxies", "10.0.0.2:1", []string{"X-Forwarded-For: 203.0.113.5, 10.0.0.1", "X-Forwarded-Proto: https"}, "203.0.113.5", "https", "10.0.0.2"},
		{"two proxies that both say the scheme", "10.0.0.2:1", []string{"X-Forwarded-For: 192.0.2.1, 203.0.113.5, 10.0.0.1", "X-Forwarded-Proto: http, https, http"}, "203.0.113.5", "https", "10.0.0.2"},
		{"an unknown proxy between", "10.0.0.1:1", []string{"X-Forwarded-For: 203.0.113.5, 198.51.100.1"}, "198.51.100.1", "http", "10.0.0.1"},
		{"only proxies", "10.0.0.2:1", []string{"X-Forwarded-For: 10.0.0.1"}, "10.0.0.1", "http", "10.0.0.2"},
		{"with a port", "10.0.0.1:1", []string{"X-Forwarded-For: 203.0.113.5:99"}, "203.0.113.5:99", "http", "10.0.0.1"},
		{"IPv6", "[fd00::1]:1", []string{"X-Forwarded-For: 2001:db8::5", "X-Forwarded-Proto: HTTPS"}, "2001:db8::5", "https", "fd00::1"},
		{"IPv6 with a port", "[fd00::1]:1", []string{"X-Forwarded-For: [2001:db8::5]:99"}, "[2001:db8::5]:99", "http", "fd00::1"},
		{"IPv6 in brackets", "[fd00::1]:1", []string{"X-Forwarded-For: [2001:db8::5]"}, "2001:db8::5", "http", "fd00::1"},
		{"a proxy that does not know", "10.0.0.1:1", []string{"X-Forwarded-For: 192.0.2.1, unknown"}, "10.0.0.1:1", "http", "10.0.0.1"},
		{"the scheme alone", "10.0.0.1:1", []string{"X-Forwarded-Proto: https"}, "10.0.0.1:1", "https", "10.0.0.1"},
		{"X-Real-IP", "10.0.0.1:1", []string{"X-Real-Ip: 192.0.2.1", "X-Real-Ip: 203.0.113.5", "X-Forwarded-Proto: https"}, "203.0.113.5", "https", "10.0.0.1"},
		{"Forwarded", "10.0.0.1:1", []string{`Forwarded: for=192.0.2.1, For="203.0.113.5:99" ; Proto=https;by=10.0.0.1`}, "203.0.113.5:99", "https", "10.0.0.1"},
		{"Forwarded with IPv6", "10.0.0.1:1", []string{`Forwarded: proto=http;for="[2001:db8::5]:99"`}, "[2001:db8::5]:99", "http", "10.0.0.1"},
		{"an open quote hides nothing", "10.0.0.1:1", []string{`Forwarded: for=", for=203.0.113.5;proto=http`}, "203.0.113.5", "http", "10.0.0.1"},
		{"no address at all", "@", []string{"X-Forwarded-For: 203.0.113.5"}, "", "http", ""},
	} {
		got := trusted.Of(request(c.remote, c.headers...))
		proxy := ""
		if got.Proxy.IsValid() {
			proxy = got.Proxy.String()
		}
		if got.String() != c.want || got.Scheme() != c.scheme || proxy != c.proxy {
			t.Errorf("%s: %q by %s through %q, want %q by %s through %q", c.name, got, got.Scheme(), proxy, c.want, c.scheme, c.proxy)
		}
	}
}

func TestTLSOfTheProxyIsNotTheClients(t *testing.T) {
	t.Parallel()
	trusted := proxies(t, "10.0.0.1")
	for _, c := range []struct {
		remote, scheme string
		want           Client
	}{
		{"203.0.113.5:1", "http", Client{Secure: true, TLSVersion: "1.3", Cipher: "TLS_AES_128_GCM_SHA256"}},
		{"10.0.0.1:1", "", Client{Secure: true, TLSVersion: "1.3", Cipher: "TLS_AES_128_GCM_SHA256"}},
		{"10.0.0.1:1", "http", Client{}},
		{"10.0.0.1:1", "https", Client{Secure: true}},
	} {
		r := request(c.remote)
		if c.scheme != "" {
			r.Header.Set("X-Forwarded-Proto", c.scheme)
		}
		r.TLS = &tls.ConnectionState{Version: tls.VersionTLS13, CipherSuite: tls.TLS_AES_128_GCM_SHA256}
		got := trusted.Of(r)
		got.Address, got.Port, got.Proxy, got.Unverified = netip.Addr{}, 0, netip.Addr{}, nil
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s with %q: %+v, want %+v", c.remote, c.scheme, got, c.want)
		}
	}
}

func TestNetworks(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"10.0.0.7": "10.0.0.7", "10.1.2.3/16": "10.1.0.0/16", "fd00::1/8": "fd00::/8", "::1": "::1",
		"::ffff:10.0.0.7": "10.0.0.7", "::ffff:10.1.0.0/112": "10.1.0.0/16", "0.0.0.0/0": "0.0.0.0/0",
	} {
		n, err := ParseNetwork(text)
		if err != nil || n.String() != want {
			t.Errorf("%s: %s, %v; want %s", text, n, err, want)
		}
		var back Network
		if written, _ := n.MarshalText(); back.UnmarshalText(written) != nil || back != n {
			t.Errorf("%s does not read back", text)
		}
	}
	for _, text := range []string{"", "proxy.example", "10.0.0.0/33", "10.0.0", "10.0.0.1:80", "10.0.0.1-10.0.0.9", "fe80::1%eth0", "::ffff:0:0/90", " 10.0.0.1"} {
		if n, err := ParseNetwork(text); err == nil || !strings.Contains(err.Error(), `"`+text+`"`) || !strings.Contains(err.Error(), "10.1.0.0/16") {
			t.Errorf("%q: %s, %v; want an error that names it and says what is meant", text, n, err)
		}
	}
	if !proxies(t, "10.0.0.1", "::/0").Everybody() || proxies(t, "10.0.0.0/8").Everybody() {
		t.Error("Everybody is wrong")
	}
}

// FuzzHeaders: whatever a client sends through a proxy that adds its address at the end,
// the client is the one that the proxy saw.
func FuzzHeaders(f *testing.F) {
	for _, seed := range []string{"", "192.0.2.1", `for="`, "10.0.0.1", "unknown", ",,", `for="\`, "for=x;proto=https"} {
		f.Add(seed, seed, seed)
	}
	trusted := proxies(f, "10.0.0.1")
	f.Fuzz(func(t *testing.T, addresses, scheme, element string) {
		r := request("10.0.0.1:1")
		r.Header["X-Forwarded-For"] = []string{addresses + ", 203.0.113.5"}
		r.Header["X-Forwarded-Proto"] = []string{scheme + ",http"}
		r.Header["Forwarded"] = []string{element}
		if got := trusted.Of(r); got.String() != "203.0.113.5" || got.Secure {
			t.Errorf("X-: %q, %v", got, got.Secure)
		}
		r.Header = http.Header{"Forwarded": {element + ", for=203.0.113.5;proto=http"}}
		if got := trusted.Of(r); got.String() != "203.0.113.5" || got.Secure {
			t.Errorf("Forwarded: %q, %v", got, got.Secure)
		}
	})
}

// TestProxyDoesNotLendItsTLS: the peer has TLS 1.3, and is not listed.
func TestProxyDoesNotLendItsTLS(t *testing.T) {
	t.Parallel()
	for headers, want := range map[string][]policy.Hop{
		"Accept: */*":                nil,
		"X-Forwarded-For: 192.0.2.1": {{Address: "192.0.2.1", Secure: true, TLSVersion: "1.3"}},
		"X-Forwarded-For: 192.0.2.1|X-Forwarded-Proto: https": {{Address: "192.0.2.1", Secure: true}},
		"X-Forwarded-For: 192.0.2.1|X-Forwarded-Proto: ftp":   {{Address: "192.0.2.1"}},
		"X-Real-Ip: 192.0.2.1|X-Forwarded-Proto: http":        {{Address: "10.0.0.1"}, {Address: "192.0.2.1", Secure: true, TLSVersion: "1.3"}},
		"Forwarded: for=192.0.2.1;proto=http":                 {{Address: "192.0.2.1"}},
		"X-Forwarded-Proto: http, https":                      {{}, {Secure: true}},
	} {
		r := request("10.0.0.1:1", strings.Split(headers, "|")...)
		r.TLS = &tls.ConnectionState{Version: tls.VersionTLS13}
		if got := Proxies(nil).Of(r).Unverified; !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, want %+v", headers, got, want)
		}
	}
	if got := Proxies(nil).Of(request("10.0.0.1:1", "Forwarded: for=192.0.2.1;proto=https")).Unverified; len(got) != 1 || got[0].Secure {
		t.Errorf("a header has claimed TLS: %+v", got)
	}
}
