package s3gw

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/s3gw/internal/https/certfile/certfiletest"
)

// TestDoors serves in the clear and by TLS, HTTP/1.1 only, and never with an old TLS.
func TestDoors(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Listen: "127.0.0.1:0", TLSListen: "127.0.0.1:0", TLSCertFile: filepath.Join(dir, "crt"), TLSKeyFile: filepath.Join(dir, "key")}
	certfiletest.WritePair(t, cfg.TLSCertFile, cfg.TLSKeyFile, 1)
	doors, err := cfg.open(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	s := New(Options{Backend: newMemory(), Credentials: keyring{testKey: testSecret}})
	done := make(chan error, 1)
	go func() { done <- s.Serve(t.Context(), doors...) }()
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	if !accepts(doors) {
		t.Error("the watchdog sees no listener")
	}
	ca, err := os.ReadFile(cfg.TLSCertFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, url := range []string{"http://" + doors[0].Addr().String(), "https://" + doors[1].Addr().String()} {
		client := &http.Client{Transport: &http.Transport{ForceAttemptHTTP2: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
		resp, err := client.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		client.CloseIdleConnections()
		if resp.StatusCode != 403 || resp.ProtoMajor != 1 || !strings.Contains(string(body), "AccessDenied") {
			t.Errorf("%s: %s %s %s", url, resp.Proto, resp.Status, body)
		}
	}
	conn, err := tls.Dial("tcp", doors[1].Addr().String(), &tls.Config{RootCAs: roots, MaxVersion: tls.VersionTLS11, MinVersion: tls.VersionTLS10})
	if err == nil {
		conn.Close()
		t.Error("TLS 1.1 is accepted")
	}
}

func TestDoorsRefused(t *testing.T) {
	dir := t.TempDir()
	crt, key := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	certfiletest.WritePair(t, crt, key, 1)
	for want, cfg := range map[string]Config{
		"set listen, tls-listen, or both": {},
		"go together":                     {TLSListen: "127.0.0.1:0"},
		"tls-key-file go together":        {Listen: "127.0.0.1:0", TLSCertFile: crt},
		"choose another address":          {Listen: "127.0.0.1:0", TLSListen: "256.0.0.1:0", TLSCertFile: crt, TLSKeyFile: key},
		"no such file":                    {Listen: "127.0.0.1:0", TLSListen: "127.0.0.1:0", TLSCertFile: crt + "x", TLSKeyFile: key},
		"PEM":                             {TLSListen: "127.0.0.1:0", TLSCertFile: key, TLSKeyFile: crt},
	} {
		cfg.Placement = []string{"p:1"}
		err := cfg.Check()
		if err == nil {
			var doors []Door
			doors, err = cfg.open(slog.New(slog.DiscardHandler))
			closeDoors(doors)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", cfg, err, want)
		}
	}
}
