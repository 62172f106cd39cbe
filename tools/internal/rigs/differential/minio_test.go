//go:build integration && minio

package differential

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/internal/freeport"
	"ashlar/internal/subprocess"
	"ashlar/tools/dev/devtest"
)

var (
	minioProgram = flag.String("minio", "minio", "MinIO's server program")
	seeds        = flag.String("seeds", "1-10", "the first and the last seed")
	workers      = flag.Int("workers", 3, "seeds at once, each with two MinIO servers; the import waits two seconds when it restricts a bucket")
)

// MinIO's scanner applies the lifecycle rules.
const scannerOff, scannerFastest = "_MINIO_SCANNER=off", "MINIO_SCANNER_SPEED=fastest"

func freeAddress(t *testing.T) string {
	port, err := freeport.Take()
	must(t, err)
	return freeport.Address(port)
}

// startMinIO returns a server and its drive, which is in memory if possible.
func startMinIO(t *testing.T, scanner string, variables ...string) (*site, string) {
	dir, err := os.MkdirTemp("/dev/shm", "ashlar-minio-")
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	address := freeAddress(t)
	s, drive := &site{t: t, url: "http://" + address, root: sourceRoot, minio: true}, filepath.Join(dir, "drive")
	server := exec.Command(*minioProgram, "server", "--address", address, drive)
	server.Env = []string{"HOME=" + dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_API_ODIRECT=off",
		scanner, "GOMAXPROCS=1", "GOGC=400",
		"MINIO_ROOT_USER=" + s.root, "MINIO_ROOT_PASSWORD=" + secretOf(s.root)}
	server.Env = append(server.Env, variables...)
	process, err := subprocess.Start(server, subprocess.Options{})
	must(t, err)
	t.Cleanup(func() { process.Stop(os.Kill) })
	devtest.Eventually(t, 2*time.Minute, s.ready)
	var info struct{ DeploymentID string }
	must(t, json.Unmarshal([]byte(s.admin("GET", "info", "")), &info))
	s.deployment = info.DeploymentID
	return s, drive
}

// ready asks for the buckets, and MinIO also for its identities, which it loads last.
func (s *site) ready() error {
	resp, err := http.Get(s.url + "/minio/health/cluster")
	if err == nil && (resp.Body.Close() != nil || resp.StatusCode != 200 || s.try("GET", "", "").status != 200 ||
		s.minio && s.try("GET", "minio/admin/v3/export-iam", "").status != 200) {
		err = fmt.Errorf("%s is not ready: %s", s.url, resp.Status)
	}
	return err
}

// in returns a shared server for the use of one test.
func (s *site) in(t *testing.T) *site {
	own := *s
	own.t = t
	return &own
}

// TestFromMinIO runs the seeds on a few servers, and empties them after each seed. A seed is the
// migration of one store, and then the consolidation of two.
func TestFromMinIO(t *testing.T) {
	var first, last uint64
	if _, err := fmt.Sscanf(*seeds, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("-seeds is %q: want a range such as 1-200", *seeds)
	}
	var (
		taken    atomic.Uint64
		group    sync.WaitGroup
		mu       sync.Mutex
		total    counts
		happened = events{}
	)
	scanning, _ := startMinIO(t, scannerFastest)
	for range min(uint64(*workers), last-first+1) {
		one, firstDrive := startMinIO(t, scannerOff)
		two, secondDrive := startMinIO(t, scannerOff)
		group.Go(func() {
			for seed := first + taken.Add(1) - 1; seed <= last; seed = first + taken.Add(1) - 1 {
				answers := []string{"minio", "aws"}[seed%2]
				t.Run(fmt.Sprint("migration-", seed), func(t *testing.T) {
					w := newWorld(seed, one.in(t), gateway(t, destinationRoot, answers))
					defer w.from.empty(firstDrive, &w.identities)
					defer reportPanic(t)
					w.run(30)
					mu.Lock()
					defer mu.Unlock()
					total.add(w.counts)
				})
				t.Run(fmt.Sprint("consolidation-", seed), func(t *testing.T) {
					c := newConsolidation(seed, one.in(t), two.in(t), scanning.in(t), gateway(t, destinationRoot, answers))
					defer c.sources[0].empty(firstDrive, c.sources[0].installed)
					defer c.sources[1].empty(secondDrive, c.sources[1].installed)
					defer reportPanic(t)
					c.consolidate(6)
					mu.Lock()
					defer mu.Unlock()
					for event, n := range c.events {
						happened[event] += n
					}
				})
			}
		})
	}
	group.Wait()
	t.Logf("seeds %s\nmigration: %v\nconsolidation: %v", *seeds, total, happened)
}

// reportPanic is deferred in a seed, whose panic the other workers would hide.
func reportPanic(t *testing.T) {
	if p := recover(); p != nil {
		t.Errorf("%v\n%s", p, debug.Stack())
	}
}

// empty removes the objects from the drive, because locks forbid deleting them.
func (s *site) empty(drive string, m *identities) {
	for _, name := range s.buckets() {
		must(s.t, os.RemoveAll(filepath.Join(drive, name)))
		must(s.t, os.Mkdir(filepath.Join(drive, name), 0o700))
		s.do("DELETE", name, "")
	}
	s.forget(m)
}

// TestRulesAtMinIO shows that the expectations of TestRules are MinIO's.
func TestRulesAtMinIO(t *testing.T) {
	s, _ := startMinIO(t, scannerOff)
	s.export(rulesSite(s))
	for name, doc := range rulesPolicies {
		s.do("PUT", name+"|policy", doc)
	}
	checkRules(s)
}

func (c *counts) add(d counts) {
	*c = counts{c.versions + d.versions, c.requests + d.requests, c.allowed + d.allowed, c.denied + d.denied, c.reported + d.reported}
}
