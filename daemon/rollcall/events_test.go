package rollcall

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// lastCopy is a disk with the last of five copies of a stripe. The first three disks never respond,
// and the fourth lacks its copy.
type lastCopy struct {
	lonePiece
	written time.Time
}

func (l lastCopy) EachFrom(_ context.Context, _ ashlar.StripeID, fn func(segment.Info) bool) error {
	fn(segment.Info{Key: segment.Key{Piece: 4}, Code: ashlar.Code{K: 1, M: 4}, Written: l.written})
	return nil
}

func (lastCopy) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	if disk[0] < 3 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return make([]bool, len(ids)), nil
}

func TestHostThatDiesDuringAComparisonDelaysTheNextByOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &topology.Map{
			Epoch: 1, Shards: []topology.Shard{{}}, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4}}},
			Hosts: []topology.Host{{ID: 1}, {ID: 2}},
		}
		for i, host := range []ashlar.HostID{1, 1, 1, 2, 2} {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Host: host})
		}
		var newest atomic.Pointer[topology.Map]
		newest.Store(m)
		var reported atomic.Bool
		disk := lastCopy{written: time.Now().Add(-time.Minute)}
		r := New(Config{
			Dir: "state", FS: vfs.NewMem(), Maps: newest.Load,
			Dial:          func(ashlar.HostID) (wire.Pieces, error) { return disk, nil },
			Missing:       func(stripe.Missed) bool { reported.Store(true); return true },
			LastDataCheck: func(context.Context) time.Time { return time.Now() },
		})
		r.Add(m.Disks[4].ID, disk)
		go r.Run(t.Context())

		time.Sleep(firstTryAfter + time.Second)
		down := m.Clone()
		down.Epoch, down.Hosts[0].State = 2, topology.HostDown
		newest.Store(down)

		time.Sleep(callMax + confirmAfter)
		if !reported.Load() {
			t.Error("the comparison still waits for a host that is down")
		}
		time.Sleep(confirmAfter + firstTryAfter)
		if got := r.Checked(); got != down.Epoch {
			t.Errorf("checked up to epoch %d, want %d: waiting was counted as work", got, down.Epoch)
		}
	})
}
