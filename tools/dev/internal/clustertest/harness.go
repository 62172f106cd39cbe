package clustertest

import (
	"context"
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"ashlar"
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

// The tests wait more than they work, so more of them run side by side than there are cores.
// On two cores, go test runs two packages at a time.
const testsAtOnce = "4"

// Main is the TestMain of a package whose tests start clusters.
func Main(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set(testsAtOnce); err != nil {
			panic(err)
		}
	}
	os.Exit(devtest.Main(m))
}

// Config is a small cluster on free ports in the test's directory.
func Config(t testing.TB) dev.Config {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	cfg := dev.Defaults()
	cfg.Dir = filepath.Join(t.TempDir(), "cluster")
	cfg.S3, cfg.Admin = "127.0.0.1:0", "127.0.0.1:0"
	cfg.DiskBytes = ashlar.GiB
	cfg.MissingAfter = MissingAfter
	cfg.OutAfter = time.Hour // seats move in those tests that ask for it
	cfg.AccessKey, cfg.SecretKey = "tester", "a secret of the tests"
	return cfg
}

// StartOne starts a cluster in this process.
func StartOne(t testing.TB, cfg dev.Config) *dev.Cluster {
	t.Helper()
	c, err := dev.Start(t.Context(), cfg, dev.Options{})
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
