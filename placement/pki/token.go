package pki

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ashlar"
	"ashlar/placement/wire"
)

// Token lets a new server get a certificate, once. It carries a secret, and the CA's fingerprint, by
// which the new server recognizes the cluster. A key pair is derived from the secret. The placement
// member on whose machine the token was made stores only the checksum of the public key, and the new
// server proves that it has the private one. So nothing that is stored or sent lets anybody else join.
type Token struct {
	Role      wire.Role
	Authority [sha256.Size]byte
	Secret    [ed25519.SeedSize]byte
}

const tokenPrefix = "ashlar1."

// NewToken makes a token for the cluster of a CA.
func NewToken(ca *x509.Certificate, role wire.Role) Token {
	t := Token{Role: role, Authority: wire.Fingerprint(ca)}
	rand.Read(t.Secret[:])
	return t
}

func (t Token) String() string {
	return tokenPrefix + string(t.Role) + "." + base64.RawURLEncoding.EncodeToString(append(t.Authority[:], t.Secret[:]...))
}

// ParseToken reads what String made.
func ParseToken(s string) (t Token, err error) {
	text, ok := strings.CutPrefix(strings.TrimSpace(s), tokenPrefix)
	role, text, _ := strings.Cut(text, ".")
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		t.Role, err = wire.ParseRole(role)
	}
	if !ok || err != nil || len(b) != len(t.Authority)+len(t.Secret) {
		return t, fmt.Errorf("this is not a complete token, which begins with %s: `ashlar cert token` prints one", tokenPrefix)
	}
	copy(t.Authority[:], b)
	copy(t.Secret[:], b[len(t.Authority):])
	return t, nil
}

func (t Token) key() ed25519.PrivateKey { return ed25519.NewKeyFromSeed(t.Secret[:]) }

// Key is the checksum by which placement members know the token.
func (t Token) Key() ([sha256.Size]byte, error) {
	der, err := x509.MarshalPKIXPublicKey(t.key().Public())
	return sha256.Sum256(der), err
}

// TLS returns the configuration of a client that joins with the token. The server must be a placement
// member of the CA that the token names.
func (t Token) TLS(now time.Time) (*tls.Config, error) {
	name := pkix.Name{CommonName: "joiner"}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: name, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, t.key().Public(), t.key())
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: t.key()}},
		InsecureSkipVerify: true, // VerifyConnection does it, by the checksum in the token
		VerifyConnection:   t.verify,
	}, nil
}

func (t Token) verify(state tls.ConnectionState) error {
	for _, ca := range state.PeerCertificates[1:] {
		if wire.Fingerprint(ca) != t.Authority {
			continue
		}
		who, err := wire.Verify(state.PeerCertificates[0], []*x509.Certificate{ca}, time.Now())
		if err == nil && who.Role != wire.RolePlacement {
			err = fmt.Errorf("it is %s: name the address of a placement member", who)
		}
		return err
	}
	return errors.New("it belongs to another cluster than the token, or is no placement member")
}

// tokensDir is where a placement member finds the tokens that were made on its machine: one file for
// each that was not used, named by the checksum of the key, with its role and expiry.
const tokensDir = "tokens"

func tokenFile(dir string, key [sha256.Size]byte) string {
	return filepath.Join(dir, tokensDir, hex.EncodeToString(key[:]))
}

// Offer makes a token valid until then, for the member whose identity is in dir.
func (t Token) Offer(dir string, until time.Time) error {
	key, err := t.Key()
	if err != nil {
		return err
	}
	if err := ashlar.MakeDir(filepath.Join(dir, tokensDir), 0o700); err != nil {
		return err
	}
	return ashlar.WriteFile(tokenFile(dir, key), fmt.Appendf(nil, "%s %d\n", t.Role, until.Unix()), 0o600)
}

// Offered returns the role that a token is for. One that is not known, was used, or is too
// old is of kind Denied.
func Offered(dir string, key [sha256.Size]byte, now time.Time) (wire.Role, error) {
	b, err := os.ReadFile(tokenFile(dir, key))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", ashlar.E("pki: token", "", ashlar.Internal, err)
	}
	var role wire.Role
	var until int64
	if _, err := fmt.Sscan(string(b), &role, &until); err == nil && now.Unix() < until {
		return role, nil
	}
	return "", ashlar.E("pki: token", "", ashlar.Denied, errToken)
}

var errToken = errors.New("the token is not known, was used, or is too old: make a new one with `ashlar cert token`")

// Use consumes a token. If several callers try at once, only one succeeds.
func Use(dir string, key [sha256.Size]byte) error {
	err := ashlar.RemoveFile(tokenFile(dir, key))
	if errors.Is(err, fs.ErrNotExist) {
		return ashlar.E("pki: token", "", ashlar.Denied, errToken)
	}
	if err != nil {
		return ashlar.E("pki: token", "", ashlar.Internal, err)
	}
	return nil
}

// Forget removes tokens that are too old. Other processes may make and use tokens meanwhile.
func Forget(dir string, now time.Time) error { return forget(dir, tokensDir, now, Offered) }

// forget removes the files in a folder of dir whose token lookUp denies.
func forget[T any](dir, folder string, now time.Time, lookUp func(string, [sha256.Size]byte, time.Time) (T, error)) error {
	files, err := os.ReadDir(filepath.Join(dir, folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, f := range files {
		name, bad := hex.DecodeString(f.Name())
		if bad != nil || len(name) != sha256.Size {
			continue
		}
		if _, old := lookUp(dir, [sha256.Size]byte(name), now); !ashlar.Is(old, ashlar.Denied) {
			continue
		}
		if failed := os.Remove(filepath.Join(dir, folder, f.Name())); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}
