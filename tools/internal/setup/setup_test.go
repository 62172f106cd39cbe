package setup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"ashlar"
	"ashlar/daemon"
	"ashlar/daemon/meta"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/placement"
	"ashlar/placement/health"
	"ashlar/s3gw"
	"ashlar/s3gw/httpsca"
	"ashlar/s3gw/store"
	"ashlar/tools/settings"
)

func TestProposals(t *testing.T) {
	for s, want := range map[Shape]string{
		{1, 1}: "1+0", {1, 2}: "1+1", {1, 3}: "1+1", {1, 4}: "2+2", {1, 6}: "4+2", {1, 12}: "4+2", {1, 13}: "8+4",
		{2, 1}: "1+1", {2, 8}: "2+2", {3, 1}: "1+2", {3, 2}: "2+2", {3, 3}: "4+2", {3, 6}: "8+4", {4, 4}: "8+4", {6, 2}: "4+2",
	} {
		if got := s.Propose(); got.String() != want {
			t.Errorf("%+v: %v, want %s", s, got, want)
		}
	}
	for servers := 3; servers < 20; servers++ {
		for disks := 1; disks < 20; disks++ {
			s := Shape{servers, disks}
			code := s.Propose()
			if left := (servers - 1) * s.DisksNeeded(code); left < code.Quorum() || !strings.HasSuffix(s.Survives(code), "any 1 server") {
				t.Errorf("%+v with %v: %d disks are left, and it survives %s", s, code, left, s.Survives(code))
			}
		}
	}
}

func TestWiderCodesAreOfferedWhereTheySurviveAServer(t *testing.T) {
	for s, want := range map[Shape]int{{1, 60}: 0, {3, 20}: 0, {4, 5}: 0, {4, 6}: 1, {5, 4}: 1, {5, 5}: 2, {21, 1}: 2} {
		if got := s.offers(); len(got) != want {
			t.Errorf("%+v: %q", s, got)
		}
	}
	const want = "--code 16+4: 80 % is usable. It survives the loss of any 2 disks or of any 1 server, but of a zone only if there are 5. A rebuild reads 16 disks."
	if got := (Shape{5, 5}).offers()[1]; got != want {
		t.Error(got)
	}
}

// server runs its member and daemon in this process, on its own loopback address. Of the
// gateway, only the file is checked, unless withGateway is set.
type server struct {
	Machine
	name, address string
	files         []string
	broken        string // a service that does not start
	stopped       []string
	running       map[string]func()
	withGateway   bool
}

func newAddress() string {
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 1+rand.IntN(250))
}

func (s *server) kill() {
	for _, name := range []string{"gateway", "daemon", "placement"} {
		_ = s.Stop(context.Background(), name) // never fails
	}
}

func newServer(t *testing.T, name string, disks int) *server {
	s := &server{name: name, address: newAddress(), running: map[string]func(){}}
	dir, running := t.TempDir(), s.running
	for i := range disks {
		s.files = append(s.files, filepath.Join(dir, fmt.Sprint(i, ".disk")))
		if err := blockdev.Create(s.files[i], 64*ashlar.MiB, true); err != nil {
			t.Fatal(err)
		}
	}
	s.Machine = Machine{
		ConfigDir: t.TempDir(), StateDir: t.TempDir(), Ports: Ports{27101, 27102, 27201, 27202, 0},
		Devices: func(ctx context.Context, cluster ashlar.ClusterID) ([]diskmgr.Found, error) {
			return diskmgr.Discover(ctx, diskmgr.DiscoverOptions{Cluster: cluster, Files: s.files, Root: fstest.MapFS{"sys/block": {Mode: fs.ModeDir}}})
		},
		Give:  func(string, string, string, fs.FileMode) error { return nil },
		Ready: func(context.Context, string) error { return nil },
		Stop: func(_ context.Context, service string) error {
			s.stopped = append(s.stopped, service)
			if kill := running[service]; kill != nil {
				kill()
				delete(running, service)
			}
			return nil
		},
		Start: func(ctx context.Context, service string) error {
			ctx = context.WithoutCancel(ctx)
			path := s.ConfigPath(service + ".toml")
			if _, _, err := settings.Check(path); err != nil || running[service] != nil {
				return err
			}
			switch service {
			case s.broken:
				return errors.New("it does not start")
			case "placement":
				var cfg placement.Config
				_, _ = settings.Read(path, &cfg) // checked above
				m, err := placement.Start(ctx, cfg)
				if err != nil {
					return err
				}
				running[service] = m.Kill
			case "daemon":
				var cfg daemon.Config
				_, _ = settings.Read(path, &cfg)
				cfg.AssumeSeparateHardware = true
				h, err := daemon.Start(ctx, cfg, daemon.Options{References: func(m meta.Store) daemon.References { return store.NewReferences(m) }})
				if err != nil {
					return err
				}
				running[service] = h.Kill
			case "gateway":
				if s.withGateway {
					var cfg s3gw.Config
					_, _ = settings.Read(path, &cfg)
					cfg.ShutdownDelay = new(s3gw.Duration) // no balancer has to notice
					ctx, stop := context.WithCancel(ctx)
					ended := make(chan error)
					go func() { ended <- s3gw.Main(ctx, cfg, slog.New(slog.DiscardHandler)) }()
					running[service] = func() { stop(); <-ended }
				}
			}
			return nil
		},
	}
	t.Cleanup(s.kill)
	return s
}

func (s *server) run(t *testing.T, o Options) (*Result, error) {
	if !o.Recover {
		o.Name = s.name
	}
	o.Address, o.Listen, o.TLSListen = s.address, s.address+":27900", cmp.Or(o.TLSListen, s.address+":27943")
	if o.Disks == nil {
		o.Disks = []string{filepath.Join(filepath.Dir(s.files[0]), "*.disk")}
	}
	o.Confirm = func() error { return nil }
	return Run(t.Context(), &s.Machine, o, t.Output())
}

func TestThreeServers(t *testing.T) {
	startsServices(t)
	first := newServer(t, "a", 3)
	foreign, err := os.OpenFile(first.files[2], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer foreign.Close()
	if _, err := foreign.WriteAt([]byte("XFSB"), 0); err != nil {
		t.Fatal(err)
	}
	first.broken = "placement"
	if _, err := first.run(t, Options{Servers: 3}); err == nil || !strings.Contains(err.Error(), "run `ashlar setup` again") {
		t.Fatalf("with a service that fails: %v", err)
	}
	first.broken = ""
	res, err := first.run(t, Options{Servers: 3})
	if err != nil || res.Formed || res.TokenServers != 2 {
		t.Fatalf("%+v, %v", res, err)
	}
	if found, err := first.Devices(t.Context(), ashlar.ClusterID{}); err != nil || found[1].State != diskmgr.Ours || found[2].State != diskmgr.NotOurs {
		t.Fatalf("disks: %+v, %v", found, err)
	}
	keyring, _ := os.ReadFile(first.ConfigPath(KeyringFile))
	rejected := func(s *server, o Options, says string) {
		t.Helper()
		if _, err := s.run(t, o); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("want %q, got %v", says, err)
		}
	}
	join := Options{Join: res.Token}
	rejected(first, Options{Servers: 5}, "another --servers")
	rejected(newServer(t, "a", 2), join, "already has a server named a")
	rejected(newServer(t, "few", 1), join, "needs 2 on each")
	rejected(newServer(t, "cut", 2), Options{Join: res.Token[:len(res.Token)-4]}, "not a complete token")
	var last *Result
	var second *server
	for _, name := range []string{"b", "c"} {
		s := newServer(t, name, 2)
		second = cmp.Or(second, s)
		if last, err = s.run(t, join); err != nil {
			t.Fatal(err)
		}
		if httpsca.ID(last.CACertificate) != httpsca.ID(res.CACertificate) || last.CACertificate == "" {
			t.Errorf("%s has another CA than the first server", name)
		}
		if got, _ := os.ReadFile(s.ConfigPath(KeyringFile)); len(got) == 0 || !bytes.Equal(got, keyring) || last.SecretKey != res.SecretKey {
			t.Errorf("%s has other keys than the first server", name)
		}
	}
	if st := last.status; !last.Formed || st.Placement.Members != 3 || st.Code != "2+2" || st.Disks.Total != 6 {
		t.Errorf("status: %+v", st)
	}
	rejected(newServer(t, "d", 2), join, "unknown, used or expired")
	if again, err := first.run(t, Options{}); err != nil || again.Changed || again.SecretKey != res.SecretKey {
		t.Errorf("again: %+v, %v", again, err)
	}
	if record, _ := os.ReadFile(first.ConfigPath(RecordFile)); bytes.Contains(record, []byte(res.SecretKey)) {
		t.Error("the record keeps the root secret")
	}

	second.checkAlerts(t)

	first.stopped = nil
	for _, changed := range []bool{true, false} {
		res, err := first.run(t, Options{Console: true})
		if err != nil || res.Changed != changed || res.Console != "http://127.0.0.1:0" || len(first.stopped) != 1 {
			t.Fatalf("--console: %+v, %v, stopped %v", res, err, first.stopped)
		}
	}
	var gateway s3gw.Config
	if _, err := settings.Read(first.ConfigPath("gateway.toml"), &gateway); err != nil || gateway.ConsoleMode != "read-write" {
		t.Errorf("console-mode %q, %v", gateway.ConsoleMode, err)
	}
	testRejoin(t, first, second)
}

func TestSetKey(t *testing.T) {
	for text, want := range map[string]string{
		"#console = 'x'\n#console-mode = 'y'\n":  "console = \"new\"\n#console-mode = 'y'\n",
		"#console = 'x'\n console = ''\n":        "#console = 'x'\nconsole = \"new\"\n",
		"console = [ # ]\n '[::1]:1',\n]\na = 1": "console = \"new\"\na = 1",
		"[rates]\n#console = 'x'\n":              "console = \"new\"\n[rates]\n#console = 'x'\n",
	} {
		if got := setKey([]byte(text), "console", "new"); string(got) != want {
			t.Errorf("%q: %q", text, got)
		}
	}
}

func TestSummaryFollowsTheStatus(t *testing.T) {
	for want, st := range map[string]health.Status{
		"main is AT RISK":                  {Verdict: health.AtRisk},
		"main is ready":                    {Verdict: health.Repairing},
		"any 2 disks, but NOT of a server": {Verdict: health.Healthy, Reads: health.Survival{Disks: 2}},
		"any 2 disks or of any 1 server":   {Verdict: health.Healthy, Reads: health.Survival{Disks: 2, Hosts: 1}},
	} {
		var text strings.Builder
		st.Cluster = "main"
		if err := (&Result{Formed: true, status: st}).Render(&text); err != nil || !strings.Contains(text.String(), want) {
			t.Errorf("want %q: %s%v", want, &text, err)
		}
	}
}

func TestSummaryKeepsTheJoinLine(t *testing.T) {
	want := token{member: "10.0.0.1:7102"}.String()
	var text strings.Builder
	check(t, (&Result{Token: want, TokenServers: 2}).Render(&text))
	before, line, _ := strings.Cut(text.String(), "\n  ashlar setup --join")
	if line != " "+want+"\n" || !strings.Contains(before, "--join-file -") || strings.Contains(before, "ashlar setup --join") || strings.Contains(before, tokenPrefix) {
		t.Errorf("a script does not find exactly one line:\n%s", &text)
	}
	if got, err := parseToken("  ashlar setup --join" + line); err != nil || got.String() != want {
		t.Errorf("the pasted line: %v, %v", got, err)
	}
}

func TestRestoredConfigurationWithoutState(t *testing.T) {
	s := newServer(t, "a", 1)
	s.broken = "placement"
	if _, err := s.run(t, Options{}); err == nil {
		t.Fatal("the member has started")
	}
	if err := os.RemoveAll(s.StateDir); err != nil {
		t.Fatal(err)
	}
	if _, err := s.run(t, Options{}); !ashlar.Is(err, ashlar.Denied) || !strings.Contains(err.Error(), "setup --recover") {
		t.Error(err)
	}
}
