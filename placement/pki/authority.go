// Package pki makes the certificates by which the services of a cluster authenticate one another.
//
// A cluster has one certificate authority (CA). Only the placement members have its key, and sign
// with it. Every service has its certificate:
//
//	ca.crt    the CA's certificate, or several while one CA replaces another
//	ca.key    its key, on placement members only, mode 0600
//	tls.crt   who this service is: ashlar://CLUSTER/ROLE/NAME
//	tls.key   its key, which never leaves the server
//	days      on placement members: the last days on which it ran; see GraceDays
//
// A certificate is valid for 90 days. After half of them it is renewed, by a call that presents it.
// A server gets its first certificate for a token, which is used once; see Token. Package wire
// makes all connections, and decides what a certificate permits.
package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode"

	"ashlar"
	"ashlar/internal/secrets"
	"ashlar/placement/wire"
)

// How long certificates are valid.
const (
	Life   = 90 * 24 * time.Hour
	caLife = 30 * 365 * 24 * time.Hour
	// earlier is how far a certificate is backdated, because clocks differ.
	earlier = wire.Backdate
)

// Authority signs the certificates of a cluster.
type Authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	all  []byte // ca.crt
}

// NewAuthority makes the CA of a cluster.
func NewAuthority(cluster string, now time.Time) (*Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return selfSign(key, cluster, pkix.Name{}, now.Add(-earlier), now.Add(caLife))
}

func selfSign(key *ecdsa.PrivateKey, cluster string, subject pkix.Name, from, until time.Time) (*Authority, error) {
	name := label(cluster)
	if name == "" {
		return nil, ashlar.E("pki: authority", cluster, ashlar.Invalid, errors.New("the cluster needs a name with letters or digits"))
	}
	subject.CommonName, subject.OrganizationalUnit = "Ashlar cluster authority", []string{name}
	template := &x509.Certificate{
		Subject: subject, NotBefore: from, NotAfter: until,
		KeyUsage: x509.KeyUsageCertSign, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &Authority{cert: cert, key: key, all: encode("CERTIFICATE", der)}, err
}

// OpenAuthority reads the CA from a directory that has its key.
func OpenAuthority(dir string) (*Authority, error) {
	path := filepath.Join(dir, wire.AuthorityKeyFile)
	fail := func(err error) (*Authority, error) {
		return nil, ashlar.E("pki: authority", path, ashlar.Invalid, err)
	}
	b, err := secrets.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ashlar.E("pki: authority", "", ashlar.NotFound, fmt.Errorf("%s is missing: it is on the placement members", path))
	}
	if err != nil {
		return fail(err)
	}
	block, _ := pem.Decode(b)
	if block == nil {
		return fail(errors.New("there is no key in it"))
	}
	key, err := x509.ParseECPrivateKey(block.Bytes)
	if err != nil {
		return fail(err)
	}
	a := &Authority{key: key}
	if a.all, err = os.ReadFile(filepath.Join(dir, wire.AuthorityFile)); err != nil {
		return fail(err)
	}
	certs, err := wire.ParseCertificates(a.all)
	if err != nil {
		return fail(err)
	}
	for _, c := range certs {
		if key.PublicKey.Equal(c.PublicKey) {
			a.cert = c
			return a, nil
		}
	}
	return fail(fmt.Errorf("it is the key of none of the certificates in %s", wire.AuthorityFile))
}

// Certificates is ca.crt.
func (a *Authority) Certificates() []byte { return a.all }

// Key is ca.key.
func (a *Authority) Key() ([]byte, error) { return keyText(a.key) }

// Signed reports whether this CA signed a certificate, and not one that it has replaced. Whoever stole
// a key must not get a certificate of the new CA for it.
func (a *Authority) Signed(cert *x509.Certificate) bool {
	return cert.CheckSignatureFrom(a.cert) == nil
}

// Cluster is the name of the cluster as certificates have it.
func (a *Authority) Cluster() string {
	if units := a.cert.Subject.OrganizationalUnit; len(units) == 1 {
		return units[0]
	}
	return ""
}

// label converts a cluster's display name into one that a URL can have.
func label(cluster string) string {
	return strings.Trim(strings.Map(func(r rune) rune {
		if r < 0x80 && (unicode.IsLetter(r) || unicode.IsDigit(r)) {
			return r
		}
		return '-'
	}, cluster), "-")
}

// Certificate is that of the CA itself.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Sign certifies that a public key belongs to a service, in PEM.
func (a *Authority) Sign(public any, role wire.Role, name string, now time.Time, life time.Duration) ([]byte, error) {
	return a.sign(public, role, name, now, now, life)
}

// sign is Sign for a service that got its first certificate at the time first.
func (a *Authority) sign(public any, role wire.Role, name string, first, now time.Time, life time.Duration) ([]byte, error) {
	who := wire.Subject{Cluster: a.Cluster(), Role: role, Name: name}
	if err := checkName(name); err != nil {
		return nil, ashlar.E("pki: sign", string(role), ashlar.Invalid, err)
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: who.Name, OrganizationalUnit: []string{string(who.Role)}, SerialNumber: strconv.FormatInt(first.UnixNano(), 10)},
		URIs:      []*url.URL{who.URL()},
		NotBefore: now.Add(-min(earlier, life)), NotAfter: now.Add(life), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, BasicConstraintsValid: true,
	}
	switch who.Role {
	case wire.RolePlacement:
		template.DNSNames = []string{wire.PeerName}
		fallthrough
	case wire.RoleStorage:
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, public, a.key)
	if err != nil {
		return nil, ashlar.E("pki: sign", who.String(), ashlar.Invalid, err)
	}
	return encode("CERTIFICATE", der), nil
}

// nameMax bounds the name of a server.
const nameMax = 200

func checkName(name string) error {
	if name == "" || len(name) > nameMax {
		return fmt.Errorf("name %q: want 1 to %d characters", name, nameMax)
	}
	for _, r := range name {
		if r <= ' ' || r > '~' || bytes.ContainsRune([]byte("/?#%\\"), r) {
			return fmt.Errorf("name %q: want letters, digits, dots and dashes", name)
		}
	}
	return nil
}

// NewKey makes the key of a service, in PEM.
func NewKey() (*ecdsa.PrivateKey, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	text, err := keyText(key)
	return key, text, err
}

func keyText(key *ecdsa.PrivateKey) ([]byte, error) {
	der, err := x509.MarshalECPrivateKey(key)
	return encode("EC PRIVATE KEY", der), err
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}
