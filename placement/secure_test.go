package placement_test

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/internal/memorytest"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
)

// certify gives the members of a quorum certificates, and returns a function that makes the
// directory of another service.
func certify(t *testing.T, q *quorum) (issue func(role wire.Role, name string) string) {
	t.Helper()
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := memorytest.Dir(t)
	issue = func(role wire.Role, name string) string {
		at := filepath.Join(dir, string(role)+"-"+name)
		files, err := ca.Issue(role, name, time.Now(), pki.Life)
		if err == nil {
			err = files.Save(at, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		return at
	}
	for i := range q.configs {
		q.configs[i].TLSDir = issue(wire.RolePlacement, q.configs[i].Name)
	}
	return issue
}

func identify(t *testing.T, dir, mode string) *wire.Identity {
	t.Helper()
	id, err := wire.OpenIdentity(dir, mode, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

func (q *quorum) secureClient(id *wire.Identity) *client.Client {
	q.t.Helper()
	c, err := client.New(client.Config{Members: q.addrs(), Identity: id})
	if err != nil {
		q.t.Fatal(err)
	}
	q.t.Cleanup(c.Close)
	return c
}

func (q *quorum) restart(i int) {
	q.t.Helper()
	q.members[i].Stop()
	q.start(i)
	await(q.t, q.members[i].Ready(), q.members[i].Name()+" is ready")
}

// wantUnencryptedRejected requires that a port of the member closes a connection without TLS.
func wantUnencryptedRejected(t *testing.T, addr string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = conn.Write([]byte("GET /members HTTP/1.1\r\nHost: x\r\n\r\n"))
	b := make([]byte, 100)
	if n, err := conn.Read(b); n > 0 && !strings.HasPrefix(string(b[:n]), "\x15") { // a TLS alert
		t.Errorf("%s answers in the clear: %q %v", addr, b[:n], err)
	}
	secure, err := tls.Dial("tcp", addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return
	}
	defer secure.Close()
	_ = secure.SetDeadline(time.Now().Add(10 * time.Second))
	_, _ = secure.Write([]byte("GET /members HTTP/1.1\r\nHost: x\r\n\r\n"))
	if n, err := secure.Read(b); n > 0 || err == nil {
		t.Errorf("%s answers without a certificate: %q", addr, b[:n])
	}
}

// TestMoveOver: a quorum without TLS gets certificates, one member after the other, and in the end
// requires them. It has a majority all the time.
func TestMoveOver(t *testing.T) {
	integrationtest.Slow(t, "restarts all members of a quorum twice")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	issue := certify(t, q)
	c := q.secureClient(identify(t, issue(wire.RoleOperator, "admin"), wire.TLSPrefer))
	serves := func(when string) {
		t.Helper()
		eventually(t, "the quorum serves "+when, func() bool {
			st, err := c.Status(t.Context())
			return err == nil && st.AsOf == ""
		})
	}
	serves("in the clear")
	for _, mode := range []string{wire.TLSPrefer, wire.TLSRequire} {
		for i := range q.configs {
			q.configs[i].TLSMode = mode
			q.restart(i)
			serves(q.configs[i].Name + " with " + mode)
		}
		eventually(t, "all members are reached by TLS", q.allSecure)
	}
	for _, cfg := range q.configs {
		wantUnencryptedRejected(t, cfg.RPC[cfg.Name])
		wantUnencryptedRejected(t, strings.TrimPrefix(cfg.Peers[cfg.Name], "http://"))
	}
}

// TestAllAtOnce: members that ran without TLS and restart with TLS required find one another, and then
// accept no unencrypted connection.
func TestAllAtOnce(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	t.Parallel()
	q := startQuorum(t, 3, newCluster())
	q.stop()
	issue := certify(t, q)
	for i := range q.configs {
		q.start(i)
	}
	eventually(t, "all members are reached by TLS", q.allSecure)
	for _, cfg := range q.configs {
		wantUnencryptedRejected(t, strings.TrimPrefix(cfg.Peers[cfg.Name], "http://"))
	}
	gateway := q.secureClient(identify(t, issue(wire.RoleGateway, "g1"), wire.TLSRequire))
	eventually(t, "a gateway is told of the hosts, for its console", func() bool {
		_, err := gateway.Hosts(t.Context())
		return err == nil
	})
	if _, err := gateway.RemoveHost(t.Context(), "x"); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("a gateway orders: %v", err)
	}
}

func (q *quorum) allSecure() bool {
	for _, m := range q.members {
		for _, url := range m.PeerURLs() {
			if !strings.HasPrefix(url, "https://") {
				return false
			}
		}
	}
	return true
}

// TestJoinWithToken: a token gives one certificate, of the role that it was made for, and
// nothing else. The member needs no quorum for that.
func TestJoinWithToken(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	q := prepareQuorum(t, 2, newCluster())
	issue := certify(t, q)
	dir := q.configs[0].TLSDir
	q.start(0)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ca, err := pki.OpenAuthority(dir)
	if err != nil {
		t.Fatal(err)
	}
	offer := func(role wire.Role, life time.Duration) pki.Token {
		t.Helper()
		token := pki.NewToken(ca.Certificate(), role)
		if err := token.Offer(dir, time.Now().Add(life)); err != nil {
			t.Fatal(err)
		}
		return token
	}
	token := offer(wire.RoleStorage, time.Hour)
	files, err := client.Join(ctx, q.addrs()[0], token, "b1")
	if err != nil || files.AuthorityKey != nil {
		t.Fatalf("%v, with the authority's key: %v", err, files.AuthorityKey != nil)
	}
	if _, err := client.Join(ctx, q.addrs()[0], token, "b2"); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "unknown, used or expired") {
		t.Errorf("the token is good twice: %v", err)
	}
	if _, err := client.Join(ctx, q.addrs()[0], offer(wire.RoleGateway, 0), "g1"); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "unknown, used or expired") {
		t.Errorf("the token is good after its end: %v", err)
	}
	other, err := pki.NewAuthority("other", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Join(ctx, q.addrs()[0], pki.NewToken(other.Certificate(), wire.RoleStorage), "b3"); err == nil || !strings.Contains(err.Error(), "another cluster than the token") {
		t.Errorf("a token of another cluster: %v", err)
	}
	member, err := client.Join(ctx, q.addrs()[0], offer(wire.RolePlacement, time.Hour), "p2")
	if err != nil || member.AuthorityKey == nil {
		t.Errorf("a new member gets no authority's key: %v", err)
	}
	q.configs[1].TLSDir = filepath.Join(memorytest.Dir(t), "p2")
	own := filepath.Join(memorytest.Dir(t), "b1")
	if err := errors.Join(member.Save(q.configs[1].TLSDir, false), files.Save(own, false)); err != nil {
		t.Fatal(err)
	}

	q.start(1)
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	host := q.secureClient(identify(t, own, ""))
	eventually(t, "the new host gets the status", func() bool { _, err := host.Status(ctx); return err == nil })
	if _, err := host.Shards(ctx); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "ashlar://test/storage/b1") {
		t.Errorf("the new host gives an operator's order: %v", err)
	}
	operator := q.secureClient(identify(t, issue(wire.RoleOperator, "admin"), ""))
	eventually(t, "an operator gives an order", func() bool { _, err := operator.Shards(ctx); return err == nil })
	if reply, err := host.Renew(ctx); err != nil || len(reply.GetAuthorityKey()) > 0 {
		t.Errorf("renewal: %v", err)
	}
}
