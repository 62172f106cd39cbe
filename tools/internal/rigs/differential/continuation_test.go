//go:build integration && minio

package differential

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"ashlar/internal/subprocess"
	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/rigs/released"
)

var older = flag.String("older", "6c558a74", "the release that begins an import: a commit, or the absolute path of a binary")

// startCluster runs the site's program on a directory until it is stopped.
func (s *site) startCluster(dir string) (stop func()) {
	s.url = "http://" + freeAddress(s.t)
	cmd := exec.Command(s.program, "dev", "--dir", dir, "--s3", s.url[len("http://"):], "--admin-listen", "127.0.0.1:0", "--console-listen", "",
		"--answers", "minio", "--zones", "1", "--hosts", "1", "--disks", "6", "--members", "1", "--disk-size", "512MiB")
	cmd.Env = []string{"HOME=" + dir, "ASHLAR_ACCESS_KEY=" + s.root, "ASHLAR_SECRET_KEY=" + secretOf(s.root)}
	process, err := subprocess.Start(cmd, subprocess.Options{})
	must(s.t, err)
	stop = func() { process.Stop(os.Interrupt) }
	s.t.Cleanup(stop)
	devtest.Eventually(s.t, 2*time.Minute, s.ready)
	return stop
}

// TestOlderImportIsFinished has the older release begin an import into its own cluster. After an
// upgrade, the final run must succeed, and both stores must respond alike.
func TestOlderImportIsFinished(t *testing.T) {
	program := released.Program(t, *older)
	server, drive := startMinIO(t, scannerOff)
	removed := 0
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed+1), func(t *testing.T) {
			dir, to := t.TempDir(), &site{t: t, root: destinationRoot, program: program}
			stop := to.startCluster(dir)
			w := newWorld(seed+1, server.in(t), to)
			defer w.from.empty(drive, &w.identities)
			var before *state
			w.beforeFinal = func() {
				stop()
				to.program = devtest.Program(t)
				to.startCluster(dir)
				before = to.state()
			}
			w.migrate()
			after := to.state()
			for _, i := range before.changes(after) {
				if i.kind != aVersion || after.items[i] != "" {
					continue
				}
				names := func(n importer.Notice) bool {
					return n.Type == importer.Remove && n.Bucket == i.bucket && n.Key == i.key
				}
				removed++
				if !slices.ContainsFunc(w.notices, names) {
					w.faultf("%v was removed without a line", i)
				}
			}
			w.compareStores(30)
			t.Logf("%v; accepted %q", w.counts, w.accepted)
		})
	}
	if removed == 0 {
		t.Error("no seed removes a version that the older release imported")
	}
}
