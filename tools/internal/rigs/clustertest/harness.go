package clustertest

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/integrationtest"
	"ashlar/tools/dev"
	"ashlar/tools/dev/devtest"
)

// RequestBound is how long any request may take, whatever is broken: the sum
// of the deadlines that a gateway sets (body, commit) and a margin for a busy
// machine.
const RequestBound = 40 * time.Second

// MissingAfter replaces rollcall.DefaultSettle: it covers stragglers (5 s), not
// the worst piece. Asking too early costs work, nothing else.
const MissingAfter = 6 * time.Second

// MissingSoon is for tests that wait for repairs, and do not mind a needless one. The first comparison
// after a fault then covers all stripes; a second would follow up to ten seconds later.
const MissingSoon = 3 * time.Second

// These leave room for other packages that run at the same time on two cores. With more, the test's own
// process starves, and its clusters and disks seem to hang. A cluster also uses CPU for as long as it waits.
const (
	testsAtOnce = 3
	// A test on small servers mostly waits for their timers, and uses about a sixth of a core.
	smallTestsAtOnce = 4
)

// Main is the TestMain of a package whose tests start clusters. If it names its longest tests, those
// start first, and the clusters are in memory where there is room.
func Main(m *testing.M, longest ...string) { os.Exit(run(m, testsAtOnce, longest)) }

func run(m *testing.M, atOnce int, longest []string) int {
	if len(longest) == 0 {
		return devtest.MainInParallel(m, atOnce)
	}
	return devtest.MainOfClusters(m, atOnce, longest...)
}

// MainOnSmallServers is Main with one core for each process that a test starts. Dozens of them share
// two cores, and a second scheduler thread in each only spins. Tests that search for races use Main.
func MainOnSmallServers(m *testing.M, longest ...string) {
	UseSmallServers()
	os.Exit(run(m, smallTestsAtOnce, longest))
}

// UseSmallServers gives Main the servers of MainOnSmallServers, with fewer tests at once.
func UseSmallServers() {
	if err := os.Setenv("GOMAXPROCS", "1"); err != nil {
		panic(err)
	}
}

// Config is a small cluster on free ports in the test's directory. It waits for the test's turn.
func Config(t testing.TB) dev.Config {
	integrationtest.Slow(t, "starts a cluster")
	devtest.Admit(t)
	cfg := dev.Defaults()
	cfg.Dir = filepath.Join(t.TempDir(), "cluster")
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.DiskBytes = ashlar.GiB
	cfg.MissingAfter = MissingAfter
	cfg.OutAfter = time.Hour // seats move in those tests that ask for it
	cfg.AccessKey, cfg.SecretKey = "tester", "a secret of the tests"
	return cfg
}

// Smallest is Config with three hosts of one disk and one placement member, for tests of the gateway.
func Smallest(t testing.TB) dev.Config {
	cfg := Config(t)
	cfg.Hosts, cfg.Disks, cfg.Members, cfg.Profile = 1, 1, 1, ashlar.Code{K: 2, M: 1}
	return cfg
}

// StartOne starts a cluster in this process. If the test fails, its last warnings are printed.
func StartOne(t testing.TB, cfg dev.Config) *dev.Cluster {
	t.Helper()
	return StartOneWith(t, cfg, dev.Options{})
}

// StartOneWith is StartOne with options. It replaces their log.
func StartOneWith(t testing.TB, cfg dev.Config, opt dev.Options) *dev.Cluster {
	t.Helper()
	logs := t.TempDir()
	if err := os.Mkdir(filepath.Join(logs, "log"), 0o700); err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(logs, "log", "warnings.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if file.Close(); t.Failed() {
			devtest.PrintLogs(t, logs)
		}
	})
	opt.Log = slog.New(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c, err := dev.Start(t.Context(), cfg, opt)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// StartMany starts a cluster of processes. If the test fails, the ends of
// their logs are printed.
func StartMany(t testing.TB, cfg dev.Config) *dev.Processes {
	t.Helper()
	p, err := dev.StartProcesses(t.Context(), cfg, dev.Options{Program: devtest.Program(t)})
	if err != nil {
		devtest.PrintLogs(t, cfg.Dir)
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.Close()
		if t.Failed() {
			devtest.PrintLogs(t, cfg.Dir)
		}
	})
	return p
}

// Kill kills a process, which its supervisor starts again. It waits for one that does not run yet.
func Kill(t testing.TB, p *dev.Processes, name string) {
	t.Helper()
	devtest.Eventually(t, HealBound, func() error {
		if !p.Kill(name) {
			return fmt.Errorf("%s does not run", name)
		}
		return nil
	})
}

// Faulter is a cluster of either form.
type Faulter interface {
	Fault(ctx context.Context, verb, name string) error
}

// Apply applies a verb.
func Apply(t testing.TB, c Faulter, verb, name string) {
	t.Helper()
	if err := c.Fault(t.Context(), verb, name); err != nil {
		t.Fatalf("%s %s: %v", verb, name, err)
	}
}
