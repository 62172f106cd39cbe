package wire

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/internal/secrets"
)

// The files of an identity. AuthorityKeyFile is only on placement members.
const (
	AuthorityFile    = "ca.crt"
	AuthorityKeyFile = "ca.key"
	CertificateFile  = "tls.crt"
	KeyFile          = "tls.key"
)

// The modes of an identity.
const (
	TLSRequire = "require" // every connection uses TLS
	TLSPrefer  = "prefer"  // for a cluster that is being switched to TLS: both are accepted, TLS is tried first
	TLSOff     = "off"     // there is no certificate
)

// identityLook is how often handshakes check whether the files have changed.
const identityLook = 5 * time.Second

// Identity is a service's certificate and key, and the CA whose certificates it trusts. All methods
// work on nil, which makes unencrypted connections.
type Identity struct {
	dir   string
	mixed bool
	log   *slog.Logger
	now   func() time.Time

	// Joiner, if set, reports whether the checksum of a public key is that of a token. Set it before
	// the identity is used.
	Joiner func(key [sha256.Size]byte) bool

	// Renews makes the server accept connections for renewals; see ForRenewal. Set it before
	// the identity is used.
	Renews bool

	peers    peers
	server   *tls.Config
	sessions tls.ClientSessionCache

	held atomic.Pointer[held] // set while mu is held
	mu   struct {
		sync.Mutex
		looked time.Time
		told   time.Time // when a rejected connection was last logged
	}
}

// held is the content of the files when they were last read.
type held struct {
	stamps      [3]time.Time
	pair        tls.Certificate
	self        Subject
	authorities []*x509.Certificate
	signer      *x509.Certificate // the one of them that signed the pair; nil if none did
}

// CheckTLS checks the keys tls-dir and tls-mode of a configuration without reading files.
func CheckTLS(dir, mode string) error {
	switch {
	case mode != "" && mode != TLSRequire && mode != TLSPrefer && mode != TLSOff:
		return fmt.Errorf("tls-mode = %q: want %s, %s or %s", mode, TLSRequire, TLSPrefer, TLSOff)
	case mode == TLSOff && dir != "":
		return errors.New(`tls-mode = "off" contradicts tls-dir: remove one of them`)
	case mode != "" && mode != TLSOff && dir == "":
		return errors.New("tls-mode has no effect without tls-dir: name the directory of the certificate")
	}
	return nil
}

// OpenIdentity reads the identity in a directory, and returns nil if dir is empty. Role is what the
// certificate must say, or empty for any. Renewed files are picked up while it is in use. An error has
// kind Invalid and names the file and the remedy.
func OpenIdentity(dir, mode string, role Role, log *slog.Logger) (*Identity, error) {
	return openIdentity(dir, mode, role, log, false)
}

func openIdentity(dir, mode string, role Role, log *slog.Logger, renewable bool) (*Identity, error) {
	const op = "tls"
	if err := CheckTLS(dir, mode); err != nil {
		return nil, ashlar.E(op, "tls-mode", ashlar.Invalid, err)
	}
	if dir == "" {
		return nil, nil
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	id := &Identity{dir: dir, mixed: mode == TLSPrefer, log: log, now: time.Now, sessions: tls.NewLRUClientSessionCache(sessionsMax)}
	h, err := id.load()
	if err == nil && role != "" && h.self.Role != role {
		err = fmt.Errorf("%s is for the role %s, not %s: get one with `ashlar cert token --role %s`", id.file(CertificateFile), h.self.Role, role, role)
	}
	if err == nil && renewable {
		err = id.usableAt(h, lastValid(h.pair.Leaf, id.now()))
	} else if err == nil {
		err = id.usable(h)
	}
	if err != nil {
		return nil, ashlar.E(op, "tls-dir", ashlar.Invalid, err)
	}
	id.held.Store(h)
	id.mu.looked = id.now()
	id.server = id.serverConfig()
	if id.mixed {
		log.Warn(`tls-mode = "prefer": internal traffic is unauthenticated until that key is removed`)
	}
	return id, nil
}

func (id *Identity) file(name string) string { return filepath.Join(id.dir, name) }

// Dir is where the files are.
func (id *Identity) Dir() string { return id.dir }

// Required reports whether every connection must use TLS.
func (id *Identity) Required() bool { return id != nil && !id.mixed }

// Optional reports whether there is a certificate, but connections without one are accepted too.
func (id *Identity) Optional() bool { return id != nil && id.mixed }

// Self is whom the certificate names.
func (id *Identity) Self() Subject { return id.current().self }

// Certificate is what the identity shows to others.
func (id *Identity) Certificate() *x509.Certificate { return id.current().pair.Leaf }

// Valid is the time in which the certificate can be used.
func (id *Identity) Valid() (from, until time.Time) {
	cert := id.Certificate()
	return cert.NotBefore, cert.NotAfter
}

// current returns the content of the files, or their last usable content.
func (id *Identity) current() *held {
	id.mu.Lock()
	defer id.mu.Unlock()
	now, old := id.now(), id.held.Load()
	if now.Sub(id.mu.looked) < identityLook {
		return old
	}
	id.mu.looked = now
	if stamps, err := id.stamps(); err == nil && stamps == old.stamps {
		return old
	}
	h, err := id.load()
	if err == nil && h.self.Role != old.self.Role {
		err = fmt.Errorf("%s is for the role %s now", id.file(CertificateFile), h.self.Role)
	}
	if err != nil {
		id.log.Error("the certificate stays the old one", "dir", id.dir, "error", err)
		return old
	}
	id.log.Info("a new certificate is in force", "file", id.file(CertificateFile), "until", h.pair.Leaf.NotAfter)
	id.held.Store(h)
	return h
}

// Reload makes the next connection look at the files.
func (id *Identity) Reload() {
	id.mu.Lock()
	defer id.mu.Unlock()
	id.mu.looked = time.Time{}
}

func (id *Identity) stamps() (stamps [3]time.Time, err error) {
	for i, name := range []string{AuthorityFile, CertificateFile, KeyFile} {
		info, err := os.Stat(id.file(name))
		if err != nil {
			return stamps, err
		}
		stamps[i] = info.ModTime()
	}
	return stamps, nil
}

func (id *Identity) load() (*held, error) {
	h := &held{}
	var err error
	h.stamps, err = id.stamps()
	if errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("%w: only root and the service itself may use its certificate", err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: `ashlar cert join` makes the files of a server", err)
	}
	if h.pair, err = id.loadPair(); err != nil {
		return nil, fmt.Errorf("%s and %s: %w", id.file(CertificateFile), id.file(KeyFile), err)
	}
	if h.self, err = SubjectOf(h.pair.Leaf); err != nil {
		return nil, fmt.Errorf("%s: %w", id.file(CertificateFile), err)
	}
	b, err := os.ReadFile(id.file(AuthorityFile))
	if err != nil {
		return nil, err
	}
	if h.authorities, err = ParseCertificates(b); err != nil {
		return nil, fmt.Errorf("%s: %w", id.file(AuthorityFile), err)
	}
	for _, c := range h.authorities {
		if h.pair.Leaf.CheckSignatureFrom(c) == nil {
			h.signer = c
		}
		// A server that joins knows only the CA's fingerprint, so it must be sent the CA's certificate.
		if h.self.Role == RolePlacement && bytes.Equal(c.RawSubject, h.pair.Leaf.RawIssuer) {
			h.pair.Certificate = append(h.pair.Certificate, c.Raw)
		}
	}
	return h, nil
}

func (id *Identity) loadPair() (tls.Certificate, error) {
	cert, errCert := os.ReadFile(id.file(CertificateFile))
	key, errKey := secrets.ReadFile(id.file(KeyFile))
	if err := cmp.Or(errCert, errKey); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// ParseCertificates reads the certificates of a PEM file, at least one.
func ParseCertificates(b []byte) (all []*x509.Certificate, err error) {
	for {
		var block *pem.Block
		if block, b = pem.Decode(b); block == nil {
			break
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, errors.New("there is no certificate in it")
	}
	return all, nil
}

// usable says why every peer would reject this service's certificate, or returns nil.
func (id *Identity) usable(h *held) error { return id.usableAt(h, id.now()) }

func (id *Identity) usableAt(h *held, at time.Time) error {
	_, err := h.verify([]*x509.Certificate{h.pair.Leaf}, at)
	if err != nil {
		return fmt.Errorf("%s: %w", id.file(CertificateFile), err)
	}
	return nil
}

// verify checks a certificate against the CAs of this cluster.
func (h *held) verify(chain []*x509.Certificate, now time.Time) (Subject, error) {
	return Verify(chain[0], h.authorities, now)
}

// Verify checks a certificate and returns whom it names. The error says what is wrong with it and what to do.
func Verify(cert *x509.Certificate, authorities []*x509.Certificate, now time.Time) (Subject, error) {
	roots := x509.NewCertPool()
	for _, c := range authorities {
		roots.AddCert(c)
	}
	_, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	unknown := x509.UnknownAuthorityError{}
	switch {
	case err == nil:
		return SubjectOf(cert)
	case now.Before(cert.NotBefore):
		return Subject{}, fmt.Errorf("the certificate of %q is valid from %s, and the clock of this machine says %s: set the clocks",
			cert.Subject.CommonName, cert.NotBefore.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case now.After(cert.NotAfter):
		return Subject{}, fmt.Errorf("the certificate of %q expired on %s, by the clock of this machine, which says %s: run `ashlar cert renew` on that server, or join it again with a token of `ashlar cert token`",
			cert.Subject.CommonName, cert.NotAfter.UTC().Format(time.RFC3339), now.UTC().Format(time.RFC3339))
	case errors.As(err, &unknown):
		return Subject{}, fmt.Errorf("the certificate of %q is not from this cluster's CA: does that server belong to another cluster?", cert.Subject.CommonName)
	}
	return Subject{}, err
}

func selfSigned(c *x509.Certificate) bool { return bytes.Equal(c.RawIssuer, c.RawSubject) && !c.IsCA }
