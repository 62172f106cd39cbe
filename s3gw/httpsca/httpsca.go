// Package httpsca is a cluster's own CA for HTTPS. Its key follows from a secret in the keyring, so all
// gateways have it, also after a recovery. It is not the CA of internal traffic, and opens no internal port.
//
// Clients add its certificate to their trust stores. That certificate is therefore limited to TLS servers
// at private addresses, and at the names and public addresses that it lists. Certificates with different
// lists have the same subject and key, so a client's copy stays valid for what it lists.
//
// A gateway issues its certificates in memory, with only the name or the addresses that a client may
// have used: a client rejects a certificate that has any name outside the limits of its copy.
package httpsca

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// privateNetworks are not routed on the Internet.
var privateNetworks = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("100.64.0.0/10"), netip.MustParsePrefix("127.0.0.0/8"),
	netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("::1/128"), netip.MustParsePrefix("fc00::/7"),
}

func isPrivate(a netip.Addr) bool {
	return slices.ContainsFunc(privateNetworks, func(p netip.Prefix) bool { return p.Contains(a) })
}

var hostName = regexp.MustCompile(`^(?i:([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*([a-z0-9][a-z0-9-]{0,61})?[a-z]([a-z0-9-]{0,61}[a-z0-9])?)$`)

// CheckName rejects what is neither a DNS name nor an IP address.
func CheckName(name string) error {
	if a, err := netip.ParseAddr(name); err == nil && !a.IsUnspecified() && a.Zone() == "" || len(name) <= 253 && hostName.MatchString(name) {
		return nil
	}
	return fmt.Errorf("%q: want a DNS name or an IP address, such as s3.example.org, without a wildcard or a port", name)
}

// LocalNames returns the host name of this machine, with and without its domain.
func LocalNames() []string {
	full, _ := os.Hostname() // its addresses remain
	short, _, _ := strings.Cut(full, ".")
	return []string{full, short}
}

// split sorts the valid names into DNS names, among which is localhost, and addresses.
func split(names []string) (dns []string, addresses []netip.Addr) {
	dns = []string{"localhost"}
	for _, name := range names {
		if CheckName(name) != nil {
			continue
		}
		if a, err := netip.ParseAddr(name); err == nil {
			addresses = append(addresses, a.Unmap())
		} else {
			dns = append(dns, strings.ToLower(name))
		}
	}
	slices.Sort(dns)
	slices.SortFunc(addresses, netip.Addr.Compare)
	return slices.Compact(dns), slices.Compact(addresses)
}

// CA is safe for concurrent use.
type CA struct {
	key  *ecdsa.PrivateKey
	self x509.Certificate // without limits
}

// New returns the CA that a secret defines. Clients depend on it: never change the derivation or the subject.
func New(secret []byte) (*CA, error) {
	wide, err := hkdf.Key(sha256.New, secret, nil, "ashlar https ca key 1", 48) // the surplus makes the remainder uniform
	if err != nil {
		return nil, err
	}
	one, d := big.NewInt(1), new(big.Int).SetBytes(wide)
	d.Mod(d, new(big.Int).Sub(elliptic.P256().Params().N, one)).Add(d, one)
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), d.FillBytes(make([]byte, 32)))
	if err != nil {
		return nil, err
	}
	public, err := key.PublicKey.Bytes()
	id := sha256.Sum256(public)
	return &CA{key, x509.Certificate{
		Subject: pkix.Name{CommonName: fmt.Sprintf("Ashlar HTTPS CA %x", id[:4])}, SubjectKeyId: id[:20],
		NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC),
		BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}}, err
}

// PEM returns the certificate for clients. The same names give the same text; invalid ones are left out.
func (ca *CA) PEM(names ...string) ([]byte, error) {
	dns, addresses := split(names)
	t := ca.self
	t.PermittedDNSDomains, t.PermittedDNSDomainsCritical = dns, true
	for _, name := range dns {
		below := func(other string) bool { return strings.HasSuffix(other, "."+name) }
		if !strings.Contains(name, ".") && !slices.ContainsFunc(dns, below) { // a host named "cloud" must not bring that top-level domain
			t.ExcludedDNSDomains = append(t.ExcludedDNSDomains, "."+name)
		}
	}
	networks := slices.Clone(privateNetworks)
	for _, a := range slices.DeleteFunc(addresses, isPrivate) {
		networks = append(networks, netip.PrefixFrom(a, a.BitLen()))
	}
	for _, p := range networks {
		t.PermittedIPRanges = append(t.PermittedIPRanges, &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	serial := sha256.Sum256(fmt.Append(nil, dns, networks)) // browsers reject two certificates with one serial number
	t.SerialNumber = new(big.Int).SetBytes(serial[:8])
	der, err := x509.CreateCertificate(nil, &t, &t, ca.key.Public(), ca.key) // without randomness, it signs by RFC 6979
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), err
}

// ID returns the digits in the subject of a certificate from PEM, which tell the CAs of clusters apart.
func ID(certificate string) string {
	block, _ := pem.Decode([]byte(certificate))
	if block == nil {
		return ""
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return ""
	}
	return fmt.Sprintf("%.4x", c.SubjectKeyId)
}
