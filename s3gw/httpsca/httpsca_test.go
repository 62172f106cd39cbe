package httpsca

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/netip"
	"testing"
	"time"
)

func newCA(t *testing.T, secret string) *CA {
	ca, err := New([]byte(secret))
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func trusting(t *testing.T, ca *CA, names ...string) *x509.CertPool {
	text, err := ca.PEM(names...)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(text) {
		t.Fatalf("%s, %v", text, err)
	}
	return roots
}

type conn struct {
	net.Conn
	local, remote string
}

func (c conn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.ParseIP(c.local)} }
func (c conn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.remote)} }

func TestTheSecretDefinesTheCA(t *testing.T) {
	a, _ := newCA(t, "secret").PEM("b", "A", "10.0.0.1")
	b, _ := newCA(t, "secret").PEM("a", "b", "not_valid", "192.168.0.1")
	if !bytes.Equal(a, b) {
		t.Errorf("two certificates:\n%s%s", a, b)
	}
	if got := newCA(t, "secret").self.Subject.CommonName; got != "Ashlar HTTPS CA 197a6a52" {
		t.Errorf("%s: the clients of existing clusters would reject their gateways", got)
	}
}

func TestClientsAcceptTheGateway(t *testing.T) {
	ca := newCA(t, "secret")
	names := []string{"Server1", "s3.example.org", "10.9.9.9", "203.0.113.7", "198.51.100.1"}
	first, latest := trusting(t, ca, "server1", "198.51.100.1"), trusting(t, ca, names...)
	config := newCA(t, "secret").TLSConfig(time.Now, names...)
	for _, c := range []struct {
		roots               *x509.CertPool
		host, local, remote string
		accepted            bool
	}{
		{first, "10.0.0.1", "10.0.0.1", "10.0.0.2", true},
		{first, "192.168.7.7", "192.168.7.7", "192.168.7.8", true},
		{first, "fd00::1", "fd00::1", "fd00::2", true},
		{first, "10.9.9.9", "10.0.0.1", "10.0.0.2", true},
		{first, "198.51.100.1", "198.51.100.1", "192.0.2.1", true},
		{first, "SERVER1", "10.0.0.1", "10.0.0.2", true},
		{first, "localhost", "127.0.0.1", "127.0.0.1", true},
		{first, "s3.example.org", "10.0.0.1", "10.0.0.2", false},
		{latest, "s3.example.org", "10.0.0.1", "10.0.0.2", true},
		{latest, "photos.s3.example.org", "10.0.0.1", "10.0.0.2", true},
		{latest, "203.0.113.7", "10.0.0.1", "192.0.2.1", true},
		{latest, "example.org", "10.0.0.1", "10.0.0.2", false},
		{trusting(t, newCA(t, "another"), names...), "10.0.0.1", "10.0.0.1", "10.0.0.2", false},
	} {
		hello := &tls.ClientHelloInfo{Conn: conn{local: c.local, remote: c.remote}}
		if net.ParseIP(c.host) == nil {
			hello.ServerName = c.host
		}
		cert, err := config.GetCertificate(hello)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: c.roots, DNSName: c.host}); (err == nil) != c.accepted {
			t.Errorf("%s at %s: %v", c.host, c.local, err)
		}
	}
}

func TestTheKeyIsWorthlessForOtherSites(t *testing.T) {
	ca := newCA(t, "secret")
	roots := trusting(t, ca, "cloud", "s3.example.org", "203.0.113.7")
	for host, accepted := range map[string]bool{
		"cloud": true, "203.0.113.7": true, "bank.cloud": false, "www.example.org": false, "203.0.113.8": false, "2001:db8::1": false,
	} {
		dns, addresses := []string{host}, []netip.Addr(nil)
		if a, err := netip.ParseAddr(host); err == nil {
			dns, addresses = nil, []netip.Addr{a}
		}
		cert, err := ca.issue(dns, addresses, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := cert.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: host}); (err == nil) != accepted {
			t.Errorf("%s: %v", host, err)
		}
	}
}

func TestCertificatesFollowTheClock(t *testing.T) {
	ca, now := newCA(t, "secret"), time.Now()
	config := ca.TLSConfig(func() time.Time { return now })
	var last *tls.Certificate
	for _, days := range []time.Duration{0, 0, 2, 400, 20 * 365, -20 * 365} {
		now = now.Add(days * 24 * time.Hour)
		cert, err := config.GetCertificate(nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = cert.Leaf.Verify(x509.VerifyOptions{Roots: trusting(t, ca), CurrentTime: now})
		if err != nil || cert.Leaf.NotAfter.Sub(now) < life-renewAfter || last != nil && (cert == last) != (days == 0) {
			t.Errorf("after %d days: valid until %v, %v", days, cert.Leaf.NotAfter, err)
		}
		last = cert
	}
}

func TestCheckName(t *testing.T) {
	for name, valid := range map[string]bool{
		"s3": true, "S3.example.org": true, "1a": true, "::1": true, "10.0.0.1": true,
		"": false, "*.example.org": false, "s3:443": false, "https://s3": false, "10.0.0": false, "0.0.0.0": false, ".org": false, "a_b": false, "a\n": false,
	} {
		if err := CheckName(name); (err == nil) != valid {
			t.Errorf("%q: %v", name, err)
		}
	}
}
