package replicator

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestTargetFollowsItsCAFile(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	foreign, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "ca.crt")
	write := func(certificate []byte) {
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(foreign)
	target, err := open(Config{Name: "west", Endpoint: server.URL, AccessKey: "k", SecretFile: path, CAFile: path})
	if err != nil {
		t.Fatal(err)
	}
	defer target.http.CloseIdleConnections()
	for i, c := range []struct {
		certificate []byte
		says        string
	}{{foreign, "add its CA to"}, {nil, "holds no certificate"}, {server.Certificate().Raw, ""}, {nil, ""}, {foreign, "add its CA to"}} {
		write(c.certificate)
		target.http.Transport.(*caTransport).mu.read = time.Time{}
		resp, err := target.http.Head(server.URL)
		if err == nil {
			resp.Body.Close()
		}
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("step %d: got %v, want %q", i, err, c.says)
		}
	}
}
