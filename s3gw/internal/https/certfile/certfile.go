// Package certfile serves the TLS certificate of a listener from two PEM files. It loads a renewed pair
// without a restart. If that pair cannot be loaded, for example because only one of its files has been
// replaced so far, the previous one stays in use.
//
// No goroutine watches the files. A handshake compares their modification times, at most once in
// checkEvery, so a listener without clients costs nothing.
package certfile

import (
	"crypto/tls"
	"log/slog"
	"os"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/textfile"
)

// checkEvery is how often a handshake checks whether the files have changed.
const checkEvery = 10 * time.Second

// Certificate is a certificate and its key in two PEM files.
type Certificate struct {
	certFile, keyFile string
	now               func() time.Time
	log               *slog.Logger

	mu struct {
		sync.Mutex
		pair    *tls.Certificate
		stamps  [2]time.Time // modification times of the files that pair was read from
		checked time.Time
	}
}

// Open loads the pair. The error has kind Invalid if it cannot be used.
func Open(certFile, keyFile string, now func() time.Time, log *slog.Logger) (*Certificate, error) {
	c := &Certificate{certFile: certFile, keyFile: keyFile, now: now, log: log}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.checked = now()
	if err := c.loadLocked(); err != nil {
		return nil, ashlar.E("s3gw: certificate", certFile, ashlar.Invalid, err)
	}
	return c, nil
}

// TLSConfig returns the configuration for a listener. ALPN offers HTTP/1.1 alone.
func (c *Certificate) TLSConfig() *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}, GetCertificate: c.get}
}

func (c *Certificate) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := c.now(); now.Sub(c.mu.checked) >= checkEvery {
		c.mu.checked = now
		if err := c.loadLocked(); err != nil {
			c.log.Error("the certificate stays the old one", "file", c.certFile, "error", err)
		}
	}
	return c.mu.pair, nil
}

// loadLocked loads the pair, unless both files are unchanged.
func (c *Certificate) loadLocked() error {
	var stamps [2]time.Time
	for i, name := range []string{c.certFile, c.keyFile} {
		place, err := textfile.Path(name)
		if err != nil {
			return err
		}
		info, err := os.Stat(place)
		if err != nil {
			return err
		}
		stamps[i] = info.ModTime()
	}
	if c.mu.pair != nil && stamps == c.mu.stamps {
		return nil
	}
	cert, err := textfile.Read(c.certFile)
	if err != nil {
		return err
	}
	key, err := textfile.Read(c.keyFile)
	if err != nil {
		return err
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return err
	}
	if c.mu.pair != nil {
		c.log.Info("a new certificate is in force", "file", c.certFile)
	}
	c.mu.pair, c.mu.stamps = &pair, stamps
	return nil
}
