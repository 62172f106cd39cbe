package placement_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"ashlar"
	"ashlar/internal/memorytest"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

const day = 24 * time.Hour

// oldCA returns a function that issues certificates from a CA that was created three years ago.
func oldCA(t *testing.T) (issue func(role wire.Role, name string, age time.Duration) string) {
	t.Helper()
	ca, err := pki.NewAuthority("test", time.Now().Add(-3*365*day))
	if err != nil {
		t.Fatal(err)
	}
	return func(role wire.Role, name string, age time.Duration) string {
		t.Helper()
		dir := memorytest.Dir(t)
		files, err := ca.Issue(role, name, time.Now().Add(-age), pki.Life)
		if err == nil {
			err = files.Save(dir, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
}

func renewable(t *testing.T, dir string) *wire.Identity {
	t.Helper()
	id, err := wire.OpenRenewable(dir, "", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// startAged starts members whose certificates were issued so long ago.
func startAged(t *testing.T, members int, issue func(wire.Role, string, time.Duration) string, age time.Duration) *quorum {
	t.Helper()
	q := prepareQuorum(t, members, newCluster())
	for i := range q.configs {
		q.configs[i].TLSDir = issue(wire.RolePlacement, q.configs[i].Name, age)
		q.start(i)
	}
	for _, m := range q.members {
		await(t, m.Ready(), m.Name()+" is ready")
	}
	return q
}

func wantDenied(t *testing.T, what string, err error, says string) {
	t.Helper()
	if !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), says) {
		t.Errorf("%s: %v, want a rejection with %q", what, err, says)
	}
}

// renew asks until a member decides.
func renew(t *testing.T, c *client.Client) (reply *wire.CertificateReply, err error) {
	t.Helper()
	eventually(t, "a member decides on the renewal", func() bool {
		reply, err = c.Renew(t.Context())
		return !ashlar.Is(err, ashlar.Unavailable)
	})
	return reply, err
}

func TestClusterStartsAfterItsCertificatesExpired(t *testing.T) {
	t.Parallel()
	issue := oldCA(t)
	q := startAged(t, 3, issue, 400*day)
	for _, role := range []wire.Role{wire.RoleStorage, wire.RoleGateway, wire.RoleOperator} {
		id := renewable(t, issue(role, "x", 430*day))
		c := q.secureClient(id)
		ctx, cancel := context.WithCancel(t.Context())
		kept := make(chan struct{})
		go func() { id.Keep(ctx, c.Renew); close(kept) }()
		eventually(t, string(role)+" gets the status", func() bool { _, err := c.Status(ctx); return err == nil })
		cancel()
		<-kept
	}
	_, err := renew(t, q.secureClient(renewable(t, issue(wire.RoleGateway, "scrapped", 600*day))))
	wantDenied(t, "a certificate that expired long before the outage", err, "cert join --replace")
	wantDenied(t, "the advice for that certificate", err, "`ashlar cert token --role gateway`")
}

func TestExpiredCertificateOnlyRenews(t *testing.T) {
	t.Parallel()
	issue := oldCA(t)
	q := startAged(t, 1, issue, 0)
	id := renewable(t, issue(wire.RoleOperator, "admin", pki.Life+10*day))
	conn, err := grpc.NewClient("passthrough:///"+q.addrs()[0], grpc.WithTransportCredentials(id.RenewalCredentials()), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_, err = wire.NewPlacementClient(conn).Status(t.Context(), &wire.StatusRequest{}, grpc.WaitForReady(true))
	if wire.Kind(err) != ashlar.Denied {
		t.Errorf("status with an expired certificate: %v", err)
	}
	if _, err := renew(t, q.secureClient(id)); err != nil {
		t.Errorf("renewal after 10 days: %v", err)
	}
	_, err = renew(t, q.secureClient(renewable(t, issue(wire.RoleOperator, "former", pki.Life+40*day))))
	wantDenied(t, "renewal after 40 days", err, "more than 30 days")

	_, err = renew(t, q.secureClient(identify(t, issue(wire.RoleOperator, "admin", 0), "")))
	if err != nil {
		t.Errorf("renewal of a valid certificate: %v", err)
	}
}

func TestRemovedHostLosesAccess(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Parallel()
	issue := oldCA(t)
	q := startAged(t, 3, issue, 0)
	operator := q.secureClient(identify(t, issue(wire.RoleOperator, "admin", 0), ""))
	go operator.Run(t.Context())

	// The name in the certificate is not that of the host, and a follower forwards the heartbeats.
	const name = "b1.example.test"
	dir := issue(wire.RoleStorage, name, time.Hour)
	id, h := identify(t, dir, ""), newHost(1, 1, 1)
	c, err := client.New(client.Config{Members: []string{q.addrs()[(q.leader()+1)%3]}, Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	beating, stop := context.WithCancel(t.Context())
	defer stop()
	go c.Heartbeat(beating, h.self, beatEvery, h.report)
	eventually(t, "the host joins", func() bool { return operator.Map() != nil && len(operator.Map().Hosts) == 1 })
	early, err := renew(t, c)
	if err != nil {
		t.Fatal(err)
	}
	stop()

	conn, err := grpc.NewClient("passthrough:///"+q.addrs()[0], grpc.WithTransportCredentials(id.Credentials(wire.RolePlacement)), grpc.WithNoProxy())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	watch, err := wire.NewPlacementClient(conn).Watch(t.Context(), &wire.WatchRequest{Service: &wire.Service{Level: uint32(topology.CurrentLevel())}}, grpc.WaitForReady(true))
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for _, err := watch.Recv(); err == nil; _, err = watch.Recv() {
		}
	}()

	eventually(t, "the host is removed", func() bool { _, err := operator.RemoveHost(t.Context(), h.self.Name); return err == nil })
	await(t, ended, "the running watch of the removed host ends")
	q.restart(0)
	lockedOut := func(what string, id *wire.Identity) {
		t.Helper()
		for _, m := range q.members {
			eventually(t, "the member has the revocation", func() bool { return len(m.Map().Revoked) > 0 })
		}
		c := q.secureClient(id)
		_, err := renew(t, c)
		wantDenied(t, what, err, "revoked")
		if _, err := c.Status(t.Context()); err == nil {
			t.Errorf("%s opens the status", what)
		}
	}
	lockedOut("the certificate of the removed host", id)

	ca, err := pki.OpenAuthority(q.configs[0].TLSDir)
	if err != nil {
		t.Fatal(err)
	}
	token, next := pki.NewToken(ca.Certificate(), wire.RoleStorage), memorytest.Dir(t)
	if err := token.Offer(q.configs[0].TLSDir, time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	files, err := client.Join(t.Context(), q.addrs()[0], token, name)
	if err == nil {
		err = files.Save(next, false)
	}
	if err != nil {
		t.Fatal(err)
	}
	successor := q.secureClient(identify(t, next, ""))
	eventually(t, "a new host of that name gets the status", func() bool { _, err := successor.Status(t.Context()); return err == nil })

	// A member with an outdated map could have renewed it after the removal.
	late, err := ca.Renew(id.Certificate(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for what, text := range map[string][]byte{"an earlier renewal": early.GetCertificate(), "a later renewal": late} {
		if err := os.WriteFile(filepath.Join(dir, wire.CertificateFile), text, 0o644); err != nil {
			t.Fatal(err)
		}
		lockedOut(what, identify(t, dir, ""))
	}
}

func TestRevoke(t *testing.T) {
	t.Parallel()
	issue := oldCA(t)
	q := startAged(t, 1, issue, 0)
	operator := q.secureClient(identify(t, issue(wire.RoleOperator, "s1", 0), ""))
	go operator.Run(t.Context())
	gateway := q.secureClient(renewable(t, issue(wire.RoleGateway, "s1", pki.Life+day)))
	eventually(t, "the certificate is revoked", func() bool { _, err := operator.Revoke(t.Context(), wire.RoleGateway, "s1"); return err == nil })
	_, err := renew(t, gateway)
	wantDenied(t, "an expired and revoked certificate", err, "revoked")
	wait(t, operator, "another role of that name keeps its access", func(m *topology.Map) bool { return len(m.Revoked) == 1 })
	if _, err := operator.Revoke(t.Context(), wire.RolePlacement, "p1"); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("revoking a member: %v", err)
	}
}

func TestStatusWarnsOfUnauthenticatedTraffic(t *testing.T) {
	t.Parallel()
	q := startQuorum(t, 1, newCluster())
	issue := certify(t, q)
	c := q.secureClient(identify(t, issue(wire.RoleOperator, "admin"), wire.TLSPrefer))
	for _, step := range []struct{ mode, says string }{
		{"", "no TLS on placement member p1"}, {wire.TLSPrefer, `"prefer" on placement member p1`}, {wire.TLSRequire, ""},
	} {
		if step.mode != "" {
			q.configs[0].TLSMode = step.mode
			q.restart(0)
		}
		var text strings.Builder
		eventually(t, "the leader responds", func() bool {
			st, err := c.Status(t.Context())
			return err == nil && st.AsOf == "" && st.Render(&text) == nil
		})
		if got := text.String(); !strings.Contains(got, step.says) || strings.Contains(got, "unauthenticated") != (step.says != "") {
			t.Errorf("tls-mode %q: want %q in\n%s", step.mode, step.says, got)
		}
	}
}
