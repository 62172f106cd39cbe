package daemon

import (
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/census"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/repair"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/stripe"
	placement "ashlar/placement/client"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestTheHeartbeatReportsAStalledRepairQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disks := memdisks.New(2, []topology.DiskNum{0, 1})
		disks.SetState(topology.DiskFailed, 0)
		h := &Host{place: &placement.Client{}, roll: rollcall.New(rollcall.Config{FS: vfs.NewMem()})}
		h.census = census.New(census.Config{
			Maps: disks.Map, Leads: func() bool { return false },
			Rows: func(context.Context, []ashlar.ShardID, func(ashlar.BucketID, string, []ashlar.Extent) error) error {
				return nil
			},
		})
		want := func(when, want string) {
			t.Helper()
			if got := h.checks().ConsistencyError; got != want {
				t.Errorf("%s: %q", when, got)
			}
		}
		want("during the start", "")

		q, err := repair.Open(repair.Config{Dir: "repair", FS: vfs.NewMem(), Maps: disks.Map, Dial: disks.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		h.repairs.Store(q)
		miss := stripe.Missed{Code: ashlar.Code{K: 1, M: 1}}
		for n := range uint32(repair.QueueMax) {
			binary.BigEndian.PutUint32(miss.Stripe[:], n)
			q.Add(miss)
		}
		miss.Index = 1
		h.forgotten(miss)
		want("at first", "")
		time.Sleep(stall.Limit)
		want("later", health.CheckQueueStalled)
	})
}
