//go:build integration

package simulation

import (
	"flag"
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/internal/integrationtest"
)

var restartHosts = flag.Int("restart-hosts", 6, "the number of hosts that restart during a data check")

// Listing is slow, so that some host restarts during every check, as in a large cluster.
func TestADataCheckCompletesDuringARollingRestart(t *testing.T) {
	integrationtest.Slow(t, "takes over a second")
	n := *restartHosts
	shape := Shape{
		Hosts: n, Zones: 3, Disks: 2, Large: ashlar.Code{K: 2, M: 2}, Small: ashlar.Code{K: 1, M: 2},
		Groups: 64, Shards: max(2, n/6), Objects: 4 * n, Fill: 2,
	}
	r := run(t, Scenario{Shape: shape}, nil, func(w *world) {
		w.populate()
		time.Sleep(10 * time.Second)
		w.change(func() { w.listDelay = 4 * time.Second })
		w.destroyDisk(w.disks[0])
		failed := time.Now()
		for i, h := range slices.Repeat(w.hosts, max(1, 90/n)) {
			w.crash(h, 100)
			time.Sleep(2 * time.Second)
			w.start(h)
			time.Sleep(5 * time.Second)
			c, err := census.Last(w.ctx, w.rows)
			if err != nil || c == nil || c.Began.Before(failed) || !c.RowsChecked || len(c.Silent) > 0 {
				continue
			}
			t.Logf("complete after %d restarts of %d hosts: %d stripes in %v", i+1, n, c.Stripes, c.Ended.Sub(c.Began))
			stripes := map[ashlar.StripeID]bool{}
			w.change(func() {
				for _, d := range w.disks {
					for key := range d.pieces {
						if !key.Stripe.IsJournal() {
							stripes[key.Stripe] = true
						}
					}
				}
			})
			if i == 0 || c.Stripes == 0 || c.Stripes != uint64(len(stripes)) || c.Lost > 0 {
				t.Errorf("the disks have %d stripes: %+v", len(stripes), c)
			}
			return
		}
		t.Error("no data check was complete")
	})
	if r.Failure != nil {
		t.Error(r.Failure)
	}
}
