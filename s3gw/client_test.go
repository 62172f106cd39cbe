package s3gw

import (
	"bytes"
	"context"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/pires/go-proxyproto/tlvparse"

	"ashlar/s3gw/peer"
	"ashlar/s3gw/sse"
)

func trust(t testing.TB, proxies ...string) func(*Options) {
	t.Helper()
	p, err := peer.ParseProxies(proxies)
	if err != nil {
		t.Fatal(err)
	}
	return func(o *Options) { o.TrustedProxies = p }
}

// through are the headers that a proxy adds.
func through(client, scheme string) map[string]string {
	return map[string]string{"X-Forwarded-For": client, "X-Forwarded-Proto": scheme}
}

// TestTrustedProxySaysWhoTheClientIs: wherever the client's address or TLS matters, the report of a
// trusted proxy counts, and nobody else's does.
func TestTrustedProxySaysWhoTheClientIs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		proxy   string
		trusted bool
	}{{"127.0.0.1", true}, {"10.0.0.1", false}} {
		g := startReal(t, "bucket", trust(t, c.proxy), func(o *Options) { o.WebsiteDomains = []string{testWebsites} })
		put := func(with map[string]string) answer {
			return g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x", headers: with})
		}
		denied := func(condition string, with map[string]string) bool {
			t.Helper()
			g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: denial("s3:PutObject", condition)}).want(t, 204, "")
			defer g.do(t, testCall{method: "DELETE", target: "/bucket?policy"})
			return put(with).status == 403
		}
		if denied(`{"Bool":{"aws:SecureTransport":"false"}}`, through("203.0.113.7", "https")) == c.trusted {
			t.Errorf("%s: aws:SecureTransport is wrong", c.proxy)
		}
		if denied(`{"NotIpAddress":{"aws:SourceIp":"203.0.113.0/24"}}`, through("203.0.113.9, 203.0.113.7", "http")) == c.trusted {
			t.Errorf("%s: aws:SourceIp is wrong", c.proxy)
		}
		key := put(merge(customerHeaders("X-Amz-", sse.NewKey()), through("203.0.113.7", "https")))
		if (key.status == 200) != c.trusted {
			t.Errorf("%s: SSE-C: %d %s", c.proxy, key.status, key.body)
		}
		scheme := "http"
		if c.trusted {
			scheme = "https"
		}
		if at := g.completed(t, through("203.0.113.7", "https")); !strings.HasPrefix(at, scheme+"://127.0.0.1:") {
			t.Errorf("%s: the location of an upload is %s", c.proxy, at)
		}
		g.do(t, testCall{method: "PUT", target: "/bucket?website", body: websiteDocument(indexDocument +
			"<RoutingRules><RoutingRule><Redirect><HostName>other.test</HostName></Redirect></RoutingRule></RoutingRules>")}).want(t, 200, "")
		if a := g.visit(t, "GET", "bucket."+testWebsites, "/a", through("203.0.113.7", "https")); a.header.Get("Location") != scheme+"://other.test/a" {
			t.Errorf("%s: a website leads to %s", c.proxy, a.header.Get("Location"))
		}
	}
}

// completed uploads an object in parts and returns its location.
func (g *gateway) completed(t *testing.T, headers map[string]string) string {
	t.Helper()
	id := between(g.do(t, testCall{method: "POST", target: "/bucket/parts?uploads"}).want(t, 200, "").body, "<UploadId>", "<")
	tag := g.do(t, testCall{method: "PUT", target: "/bucket/parts?partNumber=1&uploadId=" + id, body: "x"}).want(t, 200, "").header.Get("Etag")
	return between(g.do(t, testCall{method: "POST", target: "/bucket/parts?uploadId=" + id, headers: headers,
		body: "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>" + tag + "</ETag></Part></CompleteMultipartUpload>"}).want(t, 200, "").body, "<Location>", "<")
}

func between(text, before, after string) string {
	_, text, _ = strings.Cut(text, before)
	text, _, _ = strings.Cut(text, after)
	return text
}

// TestAccessLogNamesTheClient: and the TLS that its proxy tells of.
func TestAccessLogNamesTheClient(t *testing.T) {
	t.Parallel()
	g := startReal(t, "bucket", trust(t, "127.0.0.1"))
	g.logTarget(t)
	g.do(t, testCall{method: "PUT", target: "/bucket?logging", body: logTo("logs", "")}).want(t, 200, "")
	g.http.CloseIdleConnections()
	direct := g.http.Transport
	g.http.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		h := proxyproto.HeaderProxyFromAddrs(2, &net.TCPAddr{IP: net.ParseIP("2001:db8::7"), Port: 99}, &net.TCPAddr{IP: net.ParseIP("2001:db8::1"), Port: 443})
		tlv, err := tlvparse.PP2SSL{Client: tlvparse.PP2_BITFIELD_CLIENT_SSL, TLV: []proxyproto.TLV{
			{Type: proxyproto.PP2_SUBTYPE_SSL_VERSION, Value: []byte("TLSv1.2")}, {Type: proxyproto.PP2_SUBTYPE_SSL_CIPHER, Value: []byte("ECDHE-RSA-AES128-GCM-SHA256")}}}.Marshal()
		if err == nil {
			err = h.SetTLVs([]proxyproto.TLV{tlv})
		}
		if err == nil {
			_, err = h.WriteTo(conn)
		}
		return conn, err
	}}
	g.do(t, testCall{method: "PUT", target: "/bucket/k", body: "x"}).want(t, 200, "")
	g.do(t, testCall{method: "PUT", target: "/bucket?policy", body: denial("s3:GetObject", `{"NumericLessThan":{"s3:TlsVersion":"1.3"}}`)}).want(t, 204, "")
	g.do(t, testCall{method: "GET", target: "/bucket/k"}).want(t, 403, "AccessDenied")
	g.http.Transport = direct
	g.server.accessLog.DeliverAll(t.Context())
	_, lines := g.logged(t)
	if len(lines) != 3 || !strings.Contains(lines[0], " 2001:db8::7 ") || !strings.Contains(lines[0], " SigV4 ECDHE-RSA-AES128-GCM-SHA256 AuthHeader ") || !strings.Contains(lines[0], " TLSv1.2 ") {
		t.Errorf("logged:\n%s", strings.Join(lines, "\n"))
	}
}

// TestProxyIsNotThrottledForItsClients: one client's rejected tokens are its own.
func TestProxyIsNotThrottledForItsClients(t *testing.T) {
	t.Parallel()
	w := startTown(t, trust(t, "127.0.0.1"))
	at := time.Now()
	w.now = func() time.Time { return at }
	behind := w.http.Transport
	try := func(client string) answer {
		w.http.Transport = withHeader{behind, "X-Forwarded-For", client}
		return w.api(t, credential{}, "AssumeRoleWithWebIdentity", "RoleArn", "x", "RoleSessionName", "pod", "WebIdentityToken", "abc")
	}
	for tries := 0; !strings.Contains(try("203.0.113.7").body, "Throttling"); tries++ {
		if tries == 1000 {
			t.Fatal("refused tokens are not throttled")
		}
	}
	try("203.0.113.8").wants(t, 400, "InvalidIdentityToken")
}

// withHeader adds a header to every request, as a proxy does.
type withHeader struct {
	http.RoundTripper
	name, value string
}

func (h withHeader) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set(h.name, h.value)
	return h.RoundTripper.RoundTrip(r)
}

// TestTrustInEverybodyIsNamed: it is accepted, and the log has the remedy.
func TestTrustInEverybodyIsNamed(t *testing.T) {
	t.Parallel()
	for network, want := range map[string]bool{"0.0.0.0/0": true, "10.0.0.0/8": false} {
		var log bytes.Buffer
		start(t, trust(t, network), func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		if strings.Contains(log.String(), "trusted-proxies") != want {
			t.Errorf("%s: %q", network, log.String())
		}
	}
}

// TestProxyThatChangesTheHost: the host that the client signed counts, if a trusted proxy
// tells of it, and the bucket is the one in that host.
func TestProxyThatChangesTheHost(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, proxy, signed, arrives string
		headers                      map[string]string
		status                       int
	}{
		{"its own host", "127.0.0.1", "bucket.s3.test:8443", "gateways", map[string]string{"X-Forwarded-Host": "bucket.s3.test:8443"}, 200},
		{"two proxies", "127.0.0.1", "bucket.s3.test", "gateways", map[string]string{"X-Forwarded-Host": "bucket.s3.test, inner"}, 200},
		{"no port", "127.0.0.1", "bucket.s3.test:8443", "bucket.s3.test", map[string]string{"X-Forwarded-Port": "8443"}, 200},
		{"no port in either", "127.0.0.1", "bucket.s3.test:8443", "gateways", map[string]string{"X-Forwarded-Host": "bucket.s3.test", "X-Forwarded-Port": "8443"}, 200},
		{"a header of the client's", "127.0.0.1", "bucket.s3.test", "bucket.s3.test", map[string]string{"X-Forwarded-Host": "other.s3.test"}, 200},
		{"a host that is not signed", "127.0.0.1", "other.s3.test", "gateways", map[string]string{"X-Forwarded-Host": "bucket.s3.test"}, 403},
		{"a stranger", "10.0.0.1", "bucket.s3.test", "gateways", map[string]string{"X-Forwarded-Host": "bucket.s3.test"}, 403},
	} {
		g := start(t, trust(t, c.proxy), func(o *Options) { o.Domains = []string{"s3.test"} }).withBucket(t, "bucket")
		for _, f := range []form{forms[0], forms[2]} {
			r := g.request(t, f, testCall{method: "PUT", target: "/a/key", body: "x", headers: map[string]string{"Host": c.signed}, tamper: func(r *http.Request) {
				r.Host = c.arrives
				for name, value := range c.headers {
					r.Header.Set(name, value)
				}
			}})
			if a := g.send(t, r); a.status != c.status {
				t.Errorf("%s, %s: %d %s", c.name, f.name, a.status, a.body)
			}
		}
		if found := g.do(t, testCall{method: "GET", target: "/bucket/a/key"}); (found.status == 200) != (c.status == 200) {
			t.Errorf("%s: the object is not where the signed host says: %d", c.name, found.status)
		}
	}
}
