package repair

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// hung is disks whose reads never return. It counts them by disk and class.
type hung struct {
	wire.Pieces
	mu      sync.Mutex
	reads   map[ashlar.DiskID]int
	classes map[ashlar.IOClass]int
}

func (h *hung) GetPiece(ctx context.Context, r wire.PieceRange, _ []byte) error {
	h.mu.Lock()
	h.reads[r.Disk]++
	h.classes[ashlar.IOClassOf(ctx)]++
	h.mu.Unlock()
	<-ctx.Done()
	return ashlar.E("test", "", ashlar.Unavailable, ctx.Err())
}

func TestAHungTargetHoldsUpOnlyItsOwnStripes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &topology.Map{Epoch: 1, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}}}, Shards: []topology.Shard{{}}, Hosts: []topology.Host{{ID: 1}}}
		for i := range 3 {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Host: 1})
		}
		h, pool := &hung{reads: map[ashlar.DiskID]int{}, classes: map[ashlar.IOClass]int{}}, buffer.NewPool()
		defer pool.Close()
		q, err := Open(Config{
			Dir: "repair", FS: vfs.NewMem(), Maps: func() *topology.Map { return m }, Dial: func(ashlar.HostID) (wire.Pieces, error) { return h, nil },
			Memory: pool.Share(64 * ashlar.MiB), BytesPerSecond: 12 * topology.MoveBytesPerDisk,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		for position, code := range []ashlar.Code{{K: 1, M: 2}, {K: 1, M: 2}, {K: 2, M: 1}} {
			for n := range 100 {
				q.Add(stripe.Missed{PieceID: wire.PieceID{Stripe: ashlar.StripeID{byte(position), byte(n)}, Index: uint8(position)}, Code: code, StripeBytes: 10})
			}
			time.Sleep(2 * reorderAfter)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		for _, d := range m.Disks {
			if h.reads[d.ID] != perTarget {
				t.Errorf("%d stripes of disk %v are repaired at once", h.reads[d.ID], d.ID)
			}
		}
		if h.classes[ashlar.IORepair] != 2*perTarget || h.classes[ashlar.IOUrgentRepair] != perTarget || q.Untried()[0] != 300 {
			t.Errorf("reads by class: %v; untried: %v", h.classes, q.Untried())
		}
	})
}

func TestFailedStripesHoldBackTheirGroupInAHalfFullQueue(t *testing.T) {
	m := &topology.Map{Epoch: 1, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1}}}, Shards: []topology.Shard{{}}}
	m.Disks, m.Hosts = []topology.Disk{{Host: 1}, {Host: 1, State: topology.DiskFailed}}, []topology.Host{{ID: 1}}
	q := &Queue{cfg: Config{Maps: func() *topology.Map { return m }}}
	q.mu.stripes = map[ashlar.StripeID]*job{
		{1}: {failures: 1, missed: stripe.Missed{Code: ashlar.Code{K: 1}}, missing: [ashlar.PiecesMax]bool{true}},
		{2}: {missed: stripe.Missed{Code: ashlar.Code{K: 1, M: 1}}, missing: [ashlar.PiecesMax]bool{1: true}}, // its disk is offline
	}
	for pieces, want := range map[int]int{1: 0, QueueMax / 2: 1} {
		q.mu.pieces = pieces
		if q.Untried()[0] != want {
			t.Errorf("with %d pieces queued: %v", pieces, q.Untried())
		}
	}
}

// It is chance how much of a rebuild is queued when its round begins.
func TestARoundTakesInWhatIsQueuedAfterItsStart(t *testing.T) {
	const stripes, write = 252, 2 * gapMin // six windows, each twice the last
	for _, first := range []byte{1, 30, 100, stripes - 1} {
		play(t, fmt.Sprint(first), func(t *testing.T, s *scene) {
			s.Intercept(func(_ context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Append {
					time.Sleep(write)
				}
				return nil
			})
			s.cfg.Memory = s.pool.Share(256 * ashlar.MiB)
			s.open()
			for n := range byte(stripes) {
				if n == first {
					sleep(gapMin)
				}
				s.x.ID[1] = n
				s.Store(s.x, 0, 1, 2, 3, 4)
				s.q.Add(s.missed(5))
			}
			sleep(7 * write)
			s.want("after one slow start", Stats{Repaired: stripes, Bytes: stripes * pieceBytes})
		})
	}
}
