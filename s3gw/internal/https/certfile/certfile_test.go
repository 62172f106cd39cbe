package certfile

import (
	"crypto/x509"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar/s3gw/internal/https/certfile/certfiletest"
)

// TestCertificateRenewed proves that a renewed pair is loaded, and that one that
// does not load leaves the old one in use.
func TestCertificateRenewed(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	certfiletest.WritePair(t, cert, key, 1)
	now := time.Now()
	c, err := Open(cert, key, func() time.Time { return now }, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	serial := func() int64 {
		t.Helper()
		pair, err := c.get(nil)
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := x509.ParseCertificate(pair.Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		return leaf.SerialNumber.Int64()
	}
	touch := func() { // the clock of the file system may be coarse
		now = now.Add(checkEvery)
		for _, name := range []string{cert, key} {
			if err := os.Chtimes(name, now, now); err != nil {
				t.Fatal(err)
			}
		}
	}
	certfiletest.WritePair(t, cert, key, 2)
	if got := serial(); got != 1 {
		t.Errorf("looked at once: %d", got)
	}
	touch()
	if got := serial(); got != 2 {
		t.Errorf("the renewed one is not taken: %d", got)
	}
	if err := os.WriteFile(key, []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	touch()
	if got := serial(); got != 2 {
		t.Errorf("a broken pair: %d", got)
	}
	certfiletest.WritePair(t, cert, key, 3)
	touch()
	if got := serial(); got != 3 {
		t.Errorf("after the repair: %d", got)
	}
}
