//go:build integration && drill

package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"ashlar/internal/freeport"
	"ashlar/tools/dev"
	"ashlar/tools/internal/rigs/clustertest"
)

// drillSite is a cluster of processes that serves HTTPS.
type drillSite struct {
	*reader
	cfg     dev.Config
	cluster *dev.Processes
}

// TestStandbyDrill switches over and back under load, destroys the primary, promotes the standby,
// rebuilds the primary and fails back. It uses separate processes, aws-cli and restic.
func TestStandbyDrill(t *testing.T) {
	base, shared := clustertest.Smallest(t), t.TempDir()
	t.Setenv("SSL_CERT_FILE", filepath.Join(shared, "tls.crt"))
	var addresses [2]string // each site must know the other's before that starts, and a rebuilt one keeps its own
	for i := range addresses {
		port, err := freeport.Take()
		if err != nil {
			t.Fatal(err)
		}
		addresses[i] = freeport.Address(port)
	}
	start := func(i int) *drillSite {
		s := &drillSite{cfg: base}
		s.cfg.Dir, s.cfg.TLS, s.cfg.ReplicateTo, s.cfg.Gateways = filepath.Join(t.TempDir(), "cluster"), addresses[i], "https://"+addresses[1-i], 2
		s.reader = readerAt(t, s.cfg, "https://"+addresses[i])
		s.env = append(s.env, "SHARED="+shared, "ETC="+filepath.Join(s.cfg.Dir, "etc"), "AWS_CA_BUNDLE="+filepath.Join(shared, "tls.crt"),
			"RESTIC_PASSWORD=drill", "RESTIC_REPOSITORY=s3:https://"+addresses[i]+"/backups", "RESTIC_CACHE_DIR="+t.TempDir())
		s.cluster = clustertest.StartMany(t, s.cfg)
		// All sites get the first one's certificate, which their gateways load within seconds.
		s.run(`if [ -e "$SHARED/tls.crt" ]; then cp "$SHARED"/tls.* "$ETC"; else cp -p "$ETC"/tls.* "$SHARED"; fi`)
		s.await("ashlar site status", "This site", "")
		return s
	}
	east, west := start(0), start(1)
	east.run("ashlar bucket create backups && ashlar bucket create files --versioning && " +
		`ashlar user create ann --policy AmazonS3FullAccess --key | grep -o "export .*" >"$SHARED/ann"`)
	const asAnn = `set -e; . "$SHARED/ann"; cd "$SHARED"; `
	east.run(asAnn + "mkdir data && restic init")
	round := 0
	work := func(s *drillSite) {
		round++
		s.run(asAnn + fmt.Sprintf(`head -c 20M /dev/urandom >data/%d; restic backup data; restic forget --keep-last 2 --prune; aws s3 sync data s3://files`, round))
	}
	// check reads everything that was written, and what the loads below were told.
	check := func(s *drillSite) {
		s.run(asAnn + `restic check --read-data --no-lock; rm -rf copy; aws s3 sync s3://files copy; diff -r -x 'load*' data copy
			for name in $(cat acknowledged 2>/dev/null); do test "$(cat copy/$name)" = $name; done`)
	}
	keepsUp := func(s *drillSite) {
		s.await("ashlar site status --check", "complete up to", "")
		s.await("ashlar site verify --deep", " 0 differ", "")
	}
	switchOver := func(from, to *drillSite) {
		var load sync.WaitGroup
		load.Go(func() { // until it is told that the site is a standby
			_, err := from.try(asAnn + fmt.Sprintf(`for i in $(seq 1000); do name=load%d-$i; printf $name | aws s3 cp - s3://files/$name; echo $name >>acknowledged; done`, round))
			if err == nil || !strings.Contains(err.Error(), "ReadOnlySite") {
				t.Errorf("the load ended with %v", err)
			}
		})
		from.await(`cat "$SHARED/acknowledged"`, fmt.Sprintf("load%d-2", round), "")
		to.await("ashlar site promote --deletions apply", "This site is the primary", "") // restic has deleted its locks
		load.Wait()
		check(to)
		work(to)
		keepsUp(to)
		check(from)
	}
	work(east)
	east.await("ashlar site add other", "is the standby", "")
	east.showAtSite("Add the standby")
	keepsUp(east)
	check(west)
	switchOver(east, west)
	switchOver(west, east)

	for name := range east.cluster.PIDs() {
		east.cluster.Kill(name)
	}
	east.cluster.Close()
	if err := os.RemoveAll(east.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	west.rejected("ashlar site promote --accept-missing-writes", "--deletions apply")
	west.await("ashlar site promote --accept-missing-writes --deletions apply", "may be missing", "")
	check(west)
	work(west)
	east = start(0)
	keepsUp(west)
	check(east)
	switchOver(west, east)
}
