package pki

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/transport"
	"ashlar/internal/integrationtest"
	"ashlar/placement/wire"
)

func newTestCA(t *testing.T, cluster string) *Authority {
	t.Helper()
	a, err := NewAuthority(cluster, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// files makes the directory of a service whose certificate begins then.
func files(t *testing.T, a *Authority, role wire.Role, begin time.Time, life time.Duration) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "tls")
	f, err := a.Issue(role, "b1", begin, life)
	if err == nil {
		err = f.Save(dir, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func identity(t *testing.T, dir, mode string) *wire.Identity {
	t.Helper()
	id, err := wire.OpenIdentity(dir, mode, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// serve serves HTTP calls: "put" is for hosts, "read" also for gateways.
func serve(t *testing.T, id *wire.Identity) (addr string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	rules := wire.Rules{"/put": {wire.RoleStorage}, "/read": {wire.RoleStorage, wire.RoleGateway}}
	srv := &http.Server{ConnContext: transport.ConnContext, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		state := transport.StateOf(r.Context())
		if err := rules.Check(r.URL.Path, state); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		if state != nil && state.DidResume {
			w.Header().Set("Resumed", "yes")
		}
	})}
	done := make(chan struct{})
	go func() { defer close(done); srv.Serve(id.Listen(ln)) }() // ends with Close
	t.Cleanup(func() { srv.Close(); <-done })
	return ln.Addr().String()
}

func ask(id *wire.Identity, addr, path string) (*http.Response, string, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return id.Client(ctx, conn, addr, wire.RoleStorage)
	}}
	resp, err := (&http.Client{Transport: transport, Timeout: 20 * time.Second}).Get("http://" + addr + path)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return resp, string(b), err
}

func TestRoles(t *testing.T) {
	a := newTestCA(t, "My cluster")
	addr := serve(t, identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), ""))
	for _, test := range []struct {
		role   wire.Role
		path   string
		status int
	}{
		{wire.RoleStorage, "/put", 200}, {wire.RoleStorage, "/read", 200}, {wire.RoleGateway, "/read", 200},
		{wire.RoleGateway, "/put", 403}, {wire.RoleOperator, "/read", 403}, {wire.RoleStorage, "/other", 403},
	} {
		resp, said, err := ask(identity(t, files(t, a, test.role, time.Now(), Life), ""), addr, test.path)
		if err != nil || resp.StatusCode != test.status {
			t.Errorf("%s %s: %v %v %q, want %d", test.role, test.path, resp, err, said, test.status)
		}
		if test.status == 403 && !strings.Contains(said, "ashlar://My-cluster/"+string(test.role)+"/b1") {
			t.Errorf("the refusal does not say who was refused: %q", said)
		}
	}
}

func TestSessionsResume(t *testing.T) {
	a := newTestCA(t, "c")
	addr := serve(t, identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), ""))
	client := identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), "")
	for i := range 3 {
		resp, _, err := ask(client, addr, "/put")
		if err != nil {
			t.Fatal(err)
		}
		if resumed := resp.Header.Get("Resumed") != ""; resumed != (i > 0) {
			t.Errorf("connection %d: resumed %v", i, resumed)
		}
	}
}

// TestMixed: while a cluster is switched to TLS, everybody reaches everybody but for those that
// require TLS and those that do not know it.
func TestMixed(t *testing.T) {
	a := newTestCA(t, "c")
	dir := files(t, a, wire.RoleStorage, time.Now(), Life)
	modes := map[string]*wire.Identity{"clear": nil, wire.TLSPrefer: identity(t, dir, wire.TLSPrefer), wire.TLSRequire: identity(t, dir, wire.TLSRequire)}
	for server, at := range modes {
		addr := serve(t, at)
		for client, by := range modes {
			_, _, err := ask(by, addr, "/put")
			if rejected := server != wire.TLSPrefer && client != wire.TLSPrefer && server != client; rejected != (err != nil) {
				t.Errorf("%s calls %s: %v", client, server, err)
			}
			if client == wire.TLSRequire && server == "clear" && !strings.Contains(err.Error(), "it does not use TLS: follow docs/tasks/security.md") {
				t.Errorf("no remedy: %v", err)
			}
		}
	}
}

func TestRejections(t *testing.T) {
	a := newTestCA(t, "c")
	storage := identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), "")
	addr := serve(t, storage)
	if _, _, err := ask(identity(t, files(t, newTestCA(t, "other"), wire.RoleStorage, time.Now(), Life), ""), addr, "/put"); err == nil || !strings.Contains(err.Error(), "not from this cluster's CA") {
		t.Errorf("another cluster's: %v", err)
	}
	// A client that trusts the server still has a certificate that the server does not trust.
	stranger := files(t, newTestCA(t, "c"), wire.RoleStorage, time.Now(), Life)
	known, err := os.ReadFile(filepath.Join(stranger, wire.AuthorityFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(stranger, wire.AuthorityFile), append(known, a.Certificates()...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if resp, _, err := ask(identity(t, stranger, ""), addr, "/put"); err == nil {
		t.Errorf("a certificate of another authority opens a call: %v", resp.Status)
	}
	gateway := serve(t, identity(t, files(t, a, wire.RoleGateway, time.Now(), Life), ""))
	if _, _, err := ask(storage, gateway, "/put"); err == nil || !strings.Contains(err.Error(), "ashlar://c/gateway/b1") {
		t.Errorf("a gateway in the place of a host: %v", err)
	}
	for name, test := range map[string]struct {
		begin time.Time
		want  string
	}{"expired": {time.Now().Add(-2 * time.Hour), "expired on"}, "clock": {time.Now().Add(24 * time.Hour), "set the clocks"}} {
		dir := files(t, a, wire.RoleStorage, test.begin, time.Hour)
		_, err := wire.OpenIdentity(dir, "", wire.RoleStorage, nil)
		if !ashlar.Is(err, ashlar.Invalid) || !strings.Contains(err.Error(), test.want) || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := wire.OpenIdentity(storage.Dir(), "", wire.RoleGateway, nil); err == nil || !strings.Contains(err.Error(), "cert token --role gateway") {
		t.Errorf("wrong role: %v", err)
	}
	if _, err := wire.OpenIdentity(t.TempDir(), "", wire.RoleGateway, nil); err == nil || !strings.Contains(err.Error(), "ashlar cert join") {
		t.Errorf("no files: %v", err)
	}
	if conn, err := net.Dial("tcp", addr); err != nil {
		t.Error(err)
	} else {
		defer conn.Close()
		_, _ = io.WriteString(conn, "GET /read HTTP/1.1\r\nHost: x\r\n\r\n")
		if b, err := io.ReadAll(conn); len(b) > 0 {
			t.Errorf("an answer in the clear: %q %v", b, err)
		}
	}
}

func TestKeepRenewsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := identity(t, files(t, newTestCA(t, "c"), wire.RoleStorage, time.Now(), 3*time.Second), "")
		first := id.Certificate()
		ctx, cancel := context.WithCancel(t.Context())
		id.Keep(ctx, func(context.Context) (*wire.CertificateReply, error) {
			cancel()
			return nil, ctx.Err()
		})
		if life := first.NotAfter.Sub(first.NotBefore); time.Since(first.NotBefore) > life*2/3+time.Second {
			t.Errorf("renewed %v after its beginning, of %v", time.Since(first.NotBefore), life)
		}
	})
}

// TestKeep: a certificate is renewed, used without a restart, and fits its key.
func TestKeep(t *testing.T) {
	integrationtest.Slow(t, "waits for a certificate to expire")
	t.Parallel()
	a := newTestCA(t, "c")
	id := identity(t, files(t, a, wire.RoleStorage, time.Now(), 6*time.Second), "")
	addr := serve(t, id)
	first := id.Certificate()
	ctx, cancel := context.WithCancel(t.Context())
	renewed, done := make(chan struct{}, 10), make(chan struct{})
	go func() { // ends with ctx
		defer close(done)
		id.Keep(ctx, func(context.Context) (*wire.CertificateReply, error) {
			cert, err := a.Sign(id.Certificate().PublicKey, wire.RoleStorage, "b1", time.Now(), Life)
			renewed <- struct{}{}
			return &wire.CertificateReply{Certificate: cert, Authorities: a.Certificates()}, err
		})
	}()
	defer func() { cancel(); <-done }()
	select {
	case <-renewed:
	case <-time.After(20 * time.Second):
		t.Fatal("it was not renewed")
	}
	for id.Certificate().Equal(first) {
		time.Sleep(10 * time.Millisecond)
	}
	if own, by := id.Terms(); !own.Until.Equal(id.Certificate().NotAfter) || !by.Until.Equal(a.Certificate().NotAfter) {
		t.Errorf("the service says that its certificate is good for %v, and the authority for %v", own, by)
	}
	time.Sleep(time.Until(first.NotAfter.Add(time.Second)))
	if _, _, err := ask(id, addr, "/put"); err != nil {
		t.Errorf("after the first certificate's end: %v", err)
	}
}

func TestTokens(t *testing.T) {
	a := newTestCA(t, "c")
	token := NewToken(a.Certificate(), wire.RoleGateway)
	read, err := ParseToken(" " + token.String() + "\n")
	if err != nil || read != token {
		t.Fatalf("%v %v", read, err)
	}
	for _, bad := range []string{"", token.String()[:40], "x" + token.String(), token.String() + "AAAA"} {
		if _, err := ParseToken(bad); err == nil {
			t.Errorf("%q is a token", bad)
		}
	}
}

func TestAuthorityFiles(t *testing.T) {
	a := newTestCA(t, "main")
	dir := files(t, a, wire.RolePlacement, time.Now(), Life)
	read, err := OpenAuthority(dir)
	if err != nil || read.Cluster() != "main" {
		t.Fatalf("%v %v", read, err)
	}
	if info, err := os.Stat(filepath.Join(dir, wire.AuthorityKeyFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the authority's key: %v %v", info, err)
	}
	if _, err := OpenAuthority(files(t, a, wire.RoleStorage, time.Now(), Life)); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("a host has the authority's key: %v", err)
	}
	if err := (Files{}).Save(dir, false); !ashlar.Is(err, ashlar.Exists) {
		t.Errorf("files are replaced: %v", err)
	}
	for _, name := range []string{"", "a/b", "ä", "a b"} {
		if _, err := a.Issue(wire.RoleStorage, name, time.Now(), Life); !ashlar.Is(err, ashlar.Invalid) {
			t.Errorf("a certificate for %q: %v", name, err)
		}
	}
}

// TestStreams: what is written in pieces of any size arrives, in both directions at once.
func TestStreams(t *testing.T) {
	a := newTestCA(t, "c")
	id := identity(t, files(t, a, wire.RoleStorage, time.Now(), Life), "")
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln := id.Listen(raw)
	defer ln.Close()
	const seed, total = 7, 8 << 20
	// talk writes what its seed says and compares what comes with the other's.
	talk := func(conn net.Conn, own, other byte) error {
		defer conn.Close()
		wrote := make(chan error, 1)
		go func() { // ends with the connection at last
			rng, b := rand.New(rand.NewPCG(seed, uint64(own))), make([]byte, total)
			rand.NewChaCha8([32]byte{own}).Read(b)
			for len(b) > 0 {
				n := min(len(b), 1+rng.IntN(1<<rng.IntN(21)))
				if _, err := conn.Write(b[:n]); err != nil {
					wrote <- err
					return
				}
				b = b[n:]
			}
			wrote <- nil
		}()
		got, want := make([]byte, total), make([]byte, total)
		rand.NewChaCha8([32]byte{other}).Read(want)
		rng := rand.New(rand.NewPCG(seed, uint64(own)+100))
		for at := 0; at < total; {
			n, err := conn.Read(got[at:min(total, at+1+rng.IntN(1<<rng.IntN(21)))])
			at += n
			if err != nil {
				return err
			}
		}
		if !bytes.Equal(got, want) {
			return errors.New("other bytes arrived")
		}
		return <-wrote
	}
	there := make(chan error, 1)
	go func() { // ends with the listener at last
		conn, err := ln.Accept()
		if err == nil {
			err = talk(conn, 1, 2)
		}
		there <- err
	}()
	conn, err := net.Dial("tcp", raw.Addr().String())
	if err == nil {
		conn, err = id.Client(t.Context(), conn, "", wire.RoleStorage)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(talk(conn, 2, 1), <-there); err != nil {
		t.Error(err)
	}
}
