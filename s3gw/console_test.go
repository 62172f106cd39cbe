package s3gw

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/internal/https/certfile/certfiletest"
	"ashlar/s3gw/peer"
)

// TestConsoleLeavesTheMachineByTLS, for secrets are typed there.
func TestConsoleLeavesTheMachineByTLS(t *testing.T) {
	for addr, alone := range map[string]string{
		"": "", "127.0.0.1:9002": "", "[::1]:9002": "", "localhost:9002": "",
		":9002": "no certificate", "0.0.0.0:9002": "no certificate", "10.0.0.1:9002": "no certificate", "gw.example:9002": "no certificate", "9002": "such as 127.0.0.1",
	} {
		err := (&Config{Console: addr}).CheckConsole()
		if alone == "" && err != nil || alone != "" && (err == nil || !strings.Contains(err.Error(), alone)) {
			t.Errorf("%q: %v, want %q", addr, err, alone)
		}
		if err := (&Config{Console: addr, TLSCertFile: "x"}).CheckConsole(); err != nil && addr != "9002" {
			t.Errorf("%q with a certificate: %v", addr, err)
		}
		plain := Config{Console: addr, ConsoleUnencrypted: true}
		if err := plain.CheckConsole(); err != nil && addr != "9002" || plain.options().consoleBehindProxy {
			t.Errorf("%q with console-unencrypted: %v", addr, err)
		}
		proxied := Config{Console: addr, TrustedProxies: make(peer.Proxies, 1)}
		if err := proxied.CheckConsole(); err != nil && addr != "9002" || proxied.options().consoleBehindProxy != (alone == "no certificate") {
			t.Errorf("%q behind a proxy: %v", addr, err)
		}
	}
}

// TestConsoleByTLS signs in at a listener with a certificate: the session is never sent unencrypted.
func TestConsoleByTLS(t *testing.T) {
	accounts, err := iam.NewStatic(iam.KeyConfig{AccessKey: testKey, SecretKey: testSecret}, nil)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	cert, key := filepath.Join(t.TempDir(), "crt"), filepath.Join(t.TempDir(), "key")
	certfiletest.WritePair(t, cert, key, 1)
	listener, err := Secure(ln, cert, key, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		o := Options{Operator: accounts.Operator().Canonical}
		o.serveConsole(ctx, listener, directory.New(metatest.NewModel(), accounts, directory.Options{}))
	}()
	defer func() { cancel(); <-ended }()

	text, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	a, err := client.PostForm("https://"+ln.Addr().String()+"/sign-in", url.Values{"key": {testKey}, "secret": {testSecret}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	if c := a.Cookies(); a.StatusCode != http.StatusSeeOther || len(c) != 1 || !c[0].Secure {
		t.Errorf("%s, %v", a.Status, c)
	}
}

func TestConsoleModes(t *testing.T) {
	for _, c := range []struct{ address, mode, url, want string }{
		{"", "status", "", ""}, {"localhost:1", "read-only", "https://s3.test/", ""},
		{"", "read-write", "", "without a console"}, {"localhost:1", "write", "", "want status"},
		{"localhost:1", "", "https://s3.test", "has no effect"}, {"localhost:1", "read-write", "s3.test", "such as"},
		{"localhost:1", "read-write", "https://s3.test/path", "without a path"},
	} {
		err := (&Config{Listen: "localhost:2", Placement: []string{"localhost:3"}, Console: c.address, ConsoleMode: c.mode, ConsoleS3URL: c.url}).check()
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	listeners := []Door{{Listener: ln}}
	for mode, want := range map[string][2]bool{"": {}, "status": {}, "read-only": {true, false}, "read-write": {true, true}} {
		g := new(Server).forConsole(&Options{Console: listeners, ConsoleMode: mode}, listeners)
		if got := [2]bool{g != nil, g != nil && g.Writable}; got != want {
			t.Errorf("mode %q: for users and writable are %v", mode, got)
		}
	}
}
