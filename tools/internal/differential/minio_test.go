//go:build minio

package differential

import (
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ashlar/tools/dev/devtest"
)

var (
	minioProgram = flag.String("minio", "minio", "MinIO's server program")
	seeds        = flag.String("seeds", "1-10", "the first and the last seed")
	workers      = flag.Int("workers", 3, "MinIO servers at once; the import waits two seconds when it restricts a bucket")
)

// startMinIO returns a server and its drive, which is in memory if possible.
func startMinIO(t *testing.T) (*site, string) {
	dir, err := os.MkdirTemp("/dev/shm", "ashlar-minio-")
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	must(t, ln.Close())
	s, drive := &site{t: t, url: "http://" + ln.Addr().String(), root: sourceRoot, minio: true}, filepath.Join(dir, "drive")
	server := exec.Command(*minioProgram, "server", "--address", ln.Addr().String(), drive)
	server.Env = []string{"HOME=" + dir, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_API_ODIRECT=off",
		"MINIO_SCANNER_SPEED=slowest", "GOMAXPROCS=1", "GOGC=400",
		"MINIO_ROOT_USER=" + s.root, "MINIO_ROOT_PASSWORD=" + secretOf(s.root)}
	server.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(t, server.Start())
	t.Cleanup(func() { _, _ = server.Process.Kill(), server.Wait() })
	devtest.Eventually(t, 2*time.Minute, func() error {
		resp, err := http.Get(s.url + "/minio/health/cluster")
		if err == nil && (resp.Body.Close() != nil || resp.StatusCode != 200 || s.try("GET", "minio/admin/v3/export-iam", "").status != 200) {
			err = fmt.Errorf("MinIO responds with %s", resp.Status)
		}
		return err
	})
	return s, drive
}

// TestFromMinIO runs the seeds on a few servers, and empties one after each seed.
func TestFromMinIO(t *testing.T) {
	var first, last uint64
	if _, err := fmt.Sscanf(*seeds, "%d-%d", &first, &last); err != nil || last < first {
		t.Fatalf("-seeds is %q: want a range such as 1-200", *seeds)
	}
	var (
		taken atomic.Uint64
		group sync.WaitGroup
		mu    sync.Mutex
		total counts
	)
	for range min(uint64(*workers), last-first+1) {
		server, drive := startMinIO(t)
		group.Go(func() {
			for seed := first + taken.Add(1) - 1; seed <= last; seed = first + taken.Add(1) - 1 {
				t.Run(fmt.Sprint(seed), func(t *testing.T) {
					from := *server
					from.t = t
					w := newWorld(seed, &from, gateway(t, destinationRoot, []string{"minio", "aws"}[seed%2]))
					defer w.empty(drive)
					defer func() { // else the other workers would hide it
						if p := recover(); p != nil {
							t.Errorf("%v\n%s", p, debug.Stack())
						}
					}()
					w.run(30)
					mu.Lock()
					defer mu.Unlock()
					total.add(w.counts)
				})
			}
		})
	}
	group.Wait()
	t.Logf("seeds %s: %v", *seeds, total)
}

// empty removes the objects from the drive, because locks forbid deleting them.
func (w *world) empty(drive string) {
	for _, name := range w.from.buckets() {
		must(w.t, os.RemoveAll(filepath.Join(drive, name)))
		must(w.t, os.Mkdir(filepath.Join(drive, name), 0o700))
		w.from.do("DELETE", name, "")
	}
	w.from.forget(&w.identities)
}

// TestRulesAtMinIO shows that the expectations of TestRules are MinIO's.
func TestRulesAtMinIO(t *testing.T) {
	s, _ := startMinIO(t)
	s.export(rulesSite(s))
	for name, doc := range rulesPolicies {
		s.do("PUT", name+"|policy", doc)
	}
	checkRules(s)
}

func (c *counts) add(d counts) {
	*c = counts{c.versions + d.versions, c.requests + d.requests, c.allowed + d.allowed, c.denied + d.denied, c.reported + d.reported}
}
