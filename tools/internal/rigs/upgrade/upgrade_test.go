//go:build upgrade

package upgrade

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"ashlar/daemon/orphan"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
	"ashlar/tools/internal/rigs/released"
	"ashlar/tools/operate"
)

var from = flag.String("upgrade.from", "5e3d4ae0", "the previous release: a commit, or the absolute path of a binary")

func TestMain(m *testing.M) { clustertest.Main(m) }

// services are in the order of an upgrade.
var services = []string{"a1", "b1", "c1", "p1", "p2", "p3", "g1"}

func healthy(st health.Status) bool { return st.Verdict == health.Healthy }

func upgraded(st health.Status) bool {
	j := st.Journal
	return healthy(st) && st.FeatureLevel == topology.CurrentLevel() && len(st.Versions) == 1 && j != nil && j.Complete == st.Shards && j.Unconfirmed == 0
}

func TestUpgradeAndRollback(t *testing.T) {
	older := released.Program(t, *from)
	c := newCluster(t, older)
	c.restart(older, services...)
	c.await("the release is healthy", healthy)
	w := startWriter(t, clustertest.S3Client(t, c.url, c.cfg))
	change := func(program string, names ...string) {
		for _, name := range names {
			c.restart(program, name)
			w.awaitWrites(t)
			c.await(name+" has restarted", healthy)
		}
	}

	// The last upgraded service rules out a downgrade, so one always runs the release until the end.
	change(c.current, services[:len(services)-1]...)
	rollBack(c, older, w)
	change(c.current, "g1")
	change(older, "g1")
	clustertest.CheckAll(t, w.s3, w.objects(), "after the rollback")
	change(c.current, "b1", "p2", "g1")
	c.await("the upgrade is complete", upgraded)
	c.awaitNewFormats()
	w.awaitWrites(t)
	objects := w.stop()
	clustertest.CheckAll(t, w.s3, objects, "after the upgrade")
	t.Logf("read %d objects; %d PUTs failed", len(objects), w.failed)

	c.expectRejection(older, w.s3, objects)
	c.services.Stop(syscall.SIGKILL, services...)
	states, err := filepath.Glob(filepath.Join(c.cfg.Dir, "hosts", "*", "state"))
	must(t, err)
	if len(states) != 3 {
		t.Fatalf("state directories: %v", states)
	}
	for _, dir := range append(states, filepath.Join(c.cfg.Dir, "placement")) {
		must(t, os.RemoveAll(dir))
	}
	out, err := c.try("recover", "--dry-run", "--dir", c.cfg.Dir)
	must(t, err)
	t.Logf("ashlar recover --dry-run\n%s", out)
}

// rollBack runs the second server with the older release until that has searched for orphans.
func rollBack(c *cluster, older string, w *writer) {
	t := c.t
	config, err := os.ReadFile(c.file("b1"))
	must(t, err)
	hasty := "orphan-grace = '5s'\norphan-confirm = '10s'\nmissing-period = '5s'\n" + regexp.MustCompile(`(?m)^(orphan-|missing-period).*\n`).ReplaceAllString(string(config), "")
	must(t, os.WriteFile(c.file("b1"), []byte(hasty), 0o600))
	defer func() { must(t, os.WriteFile(c.file("b1"), config, 0o600)) }()
	c.restart(older, "b1", "p2")
	c.await("the status names both versions", func(st health.Status) bool {
		return healthy(st) && st.FeatureLevel == topology.CurrentLevel()-1 && clustertest.Raised(st, health.VersionsMixed, "")
	})
	_, err = c.try("user", "create", "ann", "--endpoint", c.url)
	must(t, err)
	_, err = c.try("key", "create", "ann", "--id", "given", "--secret-file", c.secretFile(), "--endpoint", c.url)
	must(t, err)
	// This raises the format of the cluster map, which must not lock that release out.
	_, err = c.try("bucket", "compression", clustertest.BucketName, "on", "--placement", c.members)
	must(t, err)
	time.Sleep(35 * time.Second) // two searches, and the confirmation between them
	w.awaitWrites(t)
	c.await("the older server serves with all its disks", func(st health.Status) bool {
		return healthy(st) && st.Hosts.Up == 3 && st.Disks.Up == 6 && st.Placement.Voting == 3
	})
	out, err := c.try("gc", "status", "--json", "--placement", c.members)
	must(t, err)
	var garbage operate.Garbage
	must(t, json.Unmarshal(out, &garbage))
	if !slices.ContainsFunc(garbage.Hosts, func(r orphan.Report) bool { return r.Name == "b1" && r.Looked > 0 }) {
		t.Errorf("the older daemon has not searched for orphans: %s", out)
	}
}

func (c *cluster) secretFile() string {
	path := filepath.Join(c.t.TempDir(), "secret")
	must(c.t, os.WriteFile(path, []byte("a given secret"), 0o600))
	return path
}

// writer stores two objects a second. A PUT may fail while the only gateway restarts, and a large
// one while a host does: four disks are too few for 4+2.
type writer struct {
	s3     *s3.Client
	cancel context.CancelFunc
	wg     sync.WaitGroup
	failed int // belongs to the goroutine until stop returns

	mu     sync.Mutex
	stored []clustertest.Object
}

func startWriter(t *testing.T, client *s3.Client) *writer {
	clustertest.MakeBucket(t, client)
	w := &writer{s3: client, stored: clustertest.Samples(1, "first")}
	clustertest.PutAll(t, client, w.stored)
	ctx, cancel := context.WithCancel(t.Context())
	w.cancel = cancel
	t.Cleanup(func() { w.stop() })
	w.wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			o := clustertest.Object{Key: fmt.Sprint("meanwhile/", n), Seq: 1}
			o.Body = clustertest.Content(1, o.Key, 1, []int{100, 5000, 70_000, 1_100_000}[n%4])
			if err := clustertest.Put(ctx, client, o); err == nil {
				w.mu.Lock()
				w.stored = append(w.stored, o)
				w.mu.Unlock()
			} else if ctx.Err() == nil {
				w.failed++
				t.Logf("PUT %s: %v", o.Key, err)
			}
			time.Sleep(500 * time.Millisecond)
		}
	})
	return w
}

// objects returns those that were acknowledged so far.
func (w *writer) objects() []clustertest.Object {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clip(w.stored)
}

// awaitWrites returns when an object of each size has been stored.
func (w *writer) awaitWrites(t *testing.T) {
	t.Helper()
	want := len(w.objects()) + 4
	devtest.Eventually(t, patience, func() error {
		if n := len(w.objects()); n < want {
			return fmt.Errorf("%d objects are stored, want %d", n, want)
		}
		return nil
	})
}

// stop returns the objects that were acknowledged.
func (w *writer) stop() []clustertest.Object {
	w.cancel()
	w.wg.Wait()
	return w.stored
}
