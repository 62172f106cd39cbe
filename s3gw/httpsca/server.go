package httpsca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	life       = 90 * 24 * time.Hour
	renewAfter = 24 * time.Hour
	// backdate allows for clients whose clocks are late.
	backdate = 48 * time.Hour
	// issuedMax bounds the cache on a machine that accepts connections for entire networks.
	issuedMax = 256
)

type server struct {
	ca        *CA
	dns       []string
	addresses []netip.Addr
	now       func() time.Time

	mu struct {
		sync.Mutex
		issued map[string]*tls.Certificate
	}
}

// TLSConfig returns the configuration for a listener that clients reach at its own addresses or by one
// of the names. A name with a dot includes BUCKET.name. Certificates are renewed daily.
func (ca *CA) TLSConfig(now func() time.Time, names ...string) *tls.Config {
	s := &server{ca: ca, now: now}
	s.dns, s.addresses = split(names)
	s.mu.issued = map[string]*tls.Certificate{}
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, GetCertificate: s.get}
}

func (s *server) get(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	dns, addresses := s.namesFor(hello)
	id, now := fmt.Sprint(dns, addresses), s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.mu.issued[id]; c != nil && now.Sub(c.Leaf.NotBefore.Add(backdate)).Abs() < renewAfter { // the clock may be set back
		return c, nil
	}
	c, err := s.ca.issue(dns, addresses, now)
	if err != nil {
		return nil, err
	}
	if len(s.mu.issued) >= issuedMax {
		clear(s.mu.issued)
	}
	s.mu.issued[id] = c
	return c, nil
}

// namesFor returns what the client may have asked for. Without a client, it is localhost.
func (s *server) namesFor(hello *tls.ClientHelloInfo) (dns []string, addresses []netip.Addr) {
	if hello == nil {
		return []string{"localhost"}, nil
	}
	name := strings.ToLower(hello.ServerName)
	_, parent, _ := strings.Cut(name, ".")
	switch {
	case slices.Contains(s.dns, name):
		return []string{name}, nil
	case slices.Contains(s.dns, parent) && strings.Contains(parent, "."):
		return []string{"*." + parent}, nil
	}
	// A client does not send the address that it uses. A private one of ours may be behind NAT or a balancer.
	local, remote := addressOf(hello.Conn.LocalAddr()), addressOf(hello.Conn.RemoteAddr())
	addresses = []netip.Addr{local}
	for _, a := range s.addresses {
		if a != local && (isPrivate(a) || isPrivate(local) && !isPrivate(remote)) {
			addresses = append(addresses, a)
		}
	}
	return nil, addresses
}

func addressOf(a net.Addr) netip.Addr {
	at, _ := netip.ParseAddrPort(a.String()) // listeners are TCP
	return at.Addr().Unmap().WithZone("")
}

func (ca *CA) issue(dns []string, addresses []netip.Addr, now time.Time) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Ashlar gateway"}, DNSNames: dns, NotBefore: now.Add(-backdate), NotAfter: now.Add(life),
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, a := range addresses {
		t.IPAddresses = append(t.IPAddresses, a.AsSlice())
	}
	der, err := x509.CreateCertificate(rand.Reader, t, &ca.self, key.Public(), ca.key)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, err
}
