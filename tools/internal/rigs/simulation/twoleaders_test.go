//go:build integration

package simulation

import (
	"fmt"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/s3gw/store"
)

// The quorum goes back to before a recovery, and names the old replicas again while the new ones still run.
// A host then leads the shard twice, and must keep the journal of the leader that remains.
func TestJournalOutlivesASecondLeaderOnItsHost(t *testing.T) {
	for _, hosts := range []int{1, 3} {
		t.Run(fmt.Sprint("hosts=", hosts), func(t *testing.T) {
			shape := threeHosts
			shape.Hosts, shape.Zones, shape.Disks = hosts, hosts, 6/hosts
			runHistories(t, shape, func(h *histories) {
				restoreQuorum, restoreStates := h.imageOf(nil, false, true), h.imageOf(h.hosts, false, false)
				h.write("after", 3)
				h.wait(2 * health.JournalLagMax)
				restoreStates()
				for _, one := range h.hosts {
					h.power(one, -1)
				}
				for _, then := range []func(){restoreQuorum, func() {}} {
					h.wait(20 * time.Second)
					if _, err := h.recoverWith(false); err != nil {
						t.Error(err)
					}
					then()
				}
				if _, err := h.s3.DeleteObject(h.ctx, bucket, "after0", "", account, store.Conditions{}); err != nil {
					t.Error(err)
				}
				delete(h.want, "after0")
				h.nap(2 * trashGrace)
				h.wait(time.Minute)
				h.change(func() {
					for _, d := range h.disks {
						for key, r := range d.pieces {
							if r.Owner.Key == "after0" {
								t.Errorf("%s still has %v", d.name, key)
							}
						}
					}
				})
				h.requireAll()
			})
		})
	}
}
