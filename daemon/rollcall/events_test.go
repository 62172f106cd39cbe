package rollcall

import (
	"context"
	"encoding/binary"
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

// lastCopy is a disk with the last of five copies of a stripe. The others lack theirs, and the
// first three respond only when their host resumes.
type lastCopy struct {
	lonePiece
	written, resumes time.Time
}

func (l lastCopy) EachFrom(_ context.Context, _ ashlar.StripeID, fn func(segment.Info) bool) error {
	fn(segment.Info{Key: segment.Key{Piece: 4}, Code: ashlar.Code{K: 1, M: 4}, Written: l.written})
	return nil
}

func (l lastCopy) HasPieces(ctx context.Context, disk ashlar.DiskID, ids []wire.PieceID) ([]bool, error) {
	if disk[0] < 3 && ashlar.Sleep(ctx, time.Until(l.resumes)) != nil {
		return nil, ctx.Err()
	}
	return make([]bool, len(ids)), nil
}

func compareLastCopy(t *testing.T, resumes time.Time) (r *Roll, newest *atomic.Pointer[topology.Map], reported *atomic.Bool) {
	m := &topology.Map{
		Epoch: 1, Shards: []topology.Shard{{}}, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4}}},
		Hosts: []topology.Host{{ID: 1}, {ID: 2}},
	}
	for i, host := range []ashlar.HostID{1, 1, 1, 2, 2} {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Host: host})
	}
	newest, reported = new(atomic.Pointer[topology.Map]), new(atomic.Bool)
	newest.Store(m)
	disk := lastCopy{written: time.Now().Add(-time.Minute), resumes: resumes}
	r = New(Config{
		Dir: "state", FS: vfs.NewMem(), Maps: newest.Load,
		Dial:          func(ashlar.HostID) (wire.Pieces, error) { return disk, nil },
		Missing:       func(stripe.Missed) bool { reported.Store(true); return true },
		LastDataCheck: func(context.Context) time.Time { return time.Now() },
	})
	r.Add(m.Disks[4].ID, disk)
	go r.Run(t.Context())
	return r, newest, reported
}

func TestPausedHostDoesNotDelayTheNextComparison(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pause := firstTryAfter + callMax - time.Second
		r, newest, reported := compareLastCopy(t, time.Now().Add(pause))
		time.Sleep(pause + confirmAfter + time.Second)
		if !reported.Load() {
			t.Fatal("the first comparison has not ended")
		}
		down := newest.Load().Clone()
		down.Epoch, down.Hosts[0].State = 2, topology.HostDown
		newest.Store(down)
		time.Sleep(firstTryAfter + confirmAfter + time.Second)
		if got := r.Checked(); got != down.Epoch {
			t.Errorf("checked up to epoch %d, want %d: waiting was counted as work", got, down.Epoch)
		}
	})
}

func TestHostThatDiesDuringAComparisonDelaysTheNextByOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, newest, reported := compareLastCopy(t, time.Now().Add(time.Hour))
		time.Sleep(firstTryAfter + time.Second)
		down := newest.Load().Clone()
		down.Epoch, down.Hosts[0].State = 2, topology.HostDown
		newest.Store(down)

		time.Sleep(callMax + confirmAfter)
		if !reported.Load() {
			t.Error("the comparison still waits for a host that is down")
		}
		time.Sleep(confirmAfter + retryPause)
		if got := r.Checked(); got != down.Epoch {
			t.Errorf("checked up to epoch %d, want %d: waiting was counted as work", got, down.Epoch)
		}
	})
}

// fewRecent is a long index with one recent piece in each page.
type fewRecent struct {
	lastCopy
	entries uint64
}

func (l fewRecent) EachFrom(_ context.Context, from ashlar.StripeID, fn func(segment.Info) bool) error {
	for n := binary.BigEndian.Uint64(from[:]); n < l.entries; n++ {
		i := segment.Info{Code: ashlar.Code{K: 1, M: 1}}
		binary.BigEndian.PutUint64(i.Stripe[:], n)
		if n%batchLen == 0 {
			i.Written = l.written
		}
		if !fn(i) {
			break
		}
	}
	return nil
}

func TestPausesDependOnTheComparedPiecesNotOnTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &topology.Map{
			Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1}}}, Hosts: []topology.Host{{ID: 1}},
			Disks: []topology.Disk{{ID: ashlar.DiskID{3}, Host: 1}, {ID: ashlar.DiskID{4}, Host: 1}},
		}
		disk := fewRecent{lastCopy{written: time.Now()}, 5*batchLen + 1}
		for _, want := range []struct {
			from           time.Time
			pieces, pauses int
		}{{disk.written, 6, 1}, {time.Time{}, int(disk.entries), 6}} {
			missing := map[wire.PieceID]bool{}
			r := New(Config{
				Dir: "state", FS: vfs.NewMem(), Maps: func() *topology.Map { return m },
				Dial:    func(ashlar.HostID) (wire.Pieces, error) { return disk, nil },
				Missing: func(p stripe.Missed) bool { missing[p.PieceID] = true; return true },
			})
			r.Add(m.Disks[0].ID, disk)
			c := r.newComparison(scope{m: m, settled: time.Now()})
			c.compareIndexes(t.Context(), want.from, func(int) {})
			if pauses := int(c.waited / confirmAfter); len(missing) != want.pieces || c.reported != want.pieces || pauses != want.pauses {
				t.Errorf("%d reports of %d pieces after %d pauses, want %+v", c.reported, len(missing), pauses, want)
			}
		}
	})
}
