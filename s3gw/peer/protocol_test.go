package peer

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"
)

// serve responds with the client that it sees, and returns its address.
func serve(t *testing.T, p Proxies, secure bool) *httptest.Server {
	t.Helper()
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := p.Of(r)
		fmt.Fprintf(w, "%s %s %s %s %v", c.IP(), c.Scheme(), c.TLSVersion, c.Cipher, c.Proxy.IsValid())
	}))
	srv.Listener = p.Listen(srv.Listener, time.Minute) // no response may depend on this deadline
	srv.Config.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return WithConn(ctx, c) }
	if secure {
		srv.StartTLS()
	} else {
		srv.Start()
	}
	t.Cleanup(srv.Close)
	return srv
}

// ask sends what a proxy sends first, and then two requests.
func ask(t *testing.T, srv *httptest.Server, first []byte, headers ...string) string {
	t.Helper()
	conn, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(10 * time.Second))
	text := "GET / HTTP/1.1\r\nHost: x\r\n" + strings.Join(append(headers, ""), "\r\n") + "\r\n"
	if _, err := conn.Write(append(first, text+text...)); err != nil {
		t.Fatal(err)
	}
	in, response := bufio.NewReader(conn), ""
	for range 2 {
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return "no answer"
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return resp.Status
		}
		if response != "" && response != string(body) {
			t.Errorf("%q, and then %q", response, body)
		}
		response = string(body)
	}
	return response
}

func header(t *testing.T, version byte, client string, ssl *tlvparse.PP2SSL) []byte {
	t.Helper()
	h := proxyproto.HeaderProxyFromAddrs(version, &net.TCPAddr{IP: net.ParseIP(client), Port: 99}, &net.TCPAddr{IP: net.ParseIP(client), Port: 80})
	if ssl != nil {
		tlv, err := ssl.Marshal()
		if err == nil {
			err = h.SetTLVs([]proxyproto.TLV{tlv})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	b, err := h.Format()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestPROXYProtocol(t *testing.T) {
	t.Parallel()
	ssl := func(version, cipher string) *tlvparse.PP2SSL {
		return &tlvparse.PP2SSL{Client: tlvparse.PP2_BITFIELD_CLIENT_SSL, TLV: []proxyproto.TLV{
			{Type: proxyproto.PP2_SUBTYPE_SSL_VERSION, Value: []byte(version)}, {Type: proxyproto.PP2_SUBTYPE_SSL_CIPHER, Value: []byte(cipher)}}}
	}
	local := []byte("\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00")
	lie := []string{"X-Forwarded-For: 192.0.2.1", "X-Forwarded-Proto: https"}
	trusting, strict := serve(t, proxies(t, "127.0.0.1"), false), serve(t, proxies(t, "10.0.0.1"), false)
	for _, c := range []struct {
		name    string
		srv     *httptest.Server
		first   []byte
		headers []string
		want    string
	}{
		{"version 1", trusting, header(t, 1, "203.0.113.5", nil), nil, "203.0.113.5 http   true"},
		{"version 1, IPv6", trusting, header(t, 1, "2001:db8::5", nil), nil, "2001:db8::5 http   true"},
		{"version 2", trusting, header(t, 2, "203.0.113.5", nil), nil, "203.0.113.5 http   true"},
		{"version 2, IPv6", trusting, header(t, 2, "2001:db8::5", nil), nil, "2001:db8::5 http   true"},
		{"version 2 with TLS", trusting, header(t, 2, "203.0.113.5", ssl("TLSv1.2", "ECDHE-RSA-AES128-GCM-SHA256")), nil, "203.0.113.5 https 1.2 ECDHE-RSA-AES128-GCM-SHA256 true"},
		{"text that would break a log", trusting, header(t, 2, "203.0.113.5", ssl("odd", "a b\n")), nil, "203.0.113.5 https   true"},
		{"a client that lies to its proxy", trusting, header(t, 2, "203.0.113.5", nil), lie, "203.0.113.5 http   true"},
		{"a proxy behind a proxy", trusting, header(t, 2, "127.0.0.1", nil), lie, "192.0.2.1 https   true"},
		{"and the TLS that both tell of", trusting, header(t, 2, "127.0.0.1", ssl("TLSv1.3", "X")), lie, "192.0.2.1 https 1.3 X true"},
		{"a client without a name", trusting, []byte("PROXY UNKNOWN\r\n"), lie, "127.0.0.1 http   false"},
		{"a health check", trusting, local, nil, "127.0.0.1 http   false"},
		{"none from a trusted proxy", trusting, nil, lie, "192.0.2.1 https   true"},
		{"a broken one", trusting, []byte("PROXY TCP4 nonsense\r\n"), nil, "no answer"},
		{"a stranger without", strict, nil, lie, "127.0.0.1 http   false"},
		{"a stranger's version 1", strict, header(t, 1, "203.0.113.5", nil), nil, "400 Bad Request"},
		{"a stranger's version 2", strict, header(t, 2, "203.0.113.5", nil), nil, "400 Bad Request"},
	} {
		if got := ask(t, c.srv, c.first, c.headers...); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

// TestPROXYProtocolBeforeTLS: a proxy that hands TLS on says who speaks it.
func TestPROXYProtocolBeforeTLS(t *testing.T) {
	t.Parallel()
	srv := serve(t, proxies(t, "127.0.0.1"), true)
	client := srv.Client()
	client.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			_, err = conn.Write(header(t, 2, "203.0.113.5", nil))
		}
		return conn, err
	}
	resp, err := client.Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, _ := io.ReadAll(resp.Body); string(body) != "203.0.113.5 https 1.3 TLS_AES_128_GCM_SHA256 true" {
		t.Errorf("%s", body)
	}
}

// TestSilentConnectionHoldsNobodyUp: a proxy that connects and says nothing yet.
func TestSilentConnectionHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	srv := serve(t, proxies(t, "127.0.0.1"), false)
	silent, err := net.Dial("tcp", srv.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	if got := ask(t, srv, nil); got != "127.0.0.1 http   false" {
		t.Errorf("%q", got)
	}
}
