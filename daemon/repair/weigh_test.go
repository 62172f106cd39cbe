package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// queueMissing queues pieces of a 4+2 stripe whose disks are down, so that they stay queued.
func (r *rig) queueMissing(pieces ...int) {
	for _, i := range pieces {
		r.edit(func(m *topology.Map) { m.Hosts[i].State = topology.HostDown })
		r.queue.Load().Add(stripe.Missed{
			PieceID: wire.PieceID{Stripe: ashlar.StripeID{1}, Index: uint8(i)}, Code: ashlar.Code{K: 4, M: 2},
			StripeBytes: ashlar.MiB, Owner: ashlar.Owner{Key: "k"},
		})
	}
}

func TestOnlyStripesOfObjectsAreAtRisk(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		var committed atomic.Bool
		var lookups atomic.Int32
		r.edit(func(m *topology.Map) { m.Hosts[0].State, m.Hosts[1].State = topology.HostDown, topology.HostDown })
		r.referTo(t, func(string) bool { lookups.Add(1); return committed.Load() })
		r.queueMissing(0, 1)
		r.until(t, "two lookups", func(s Stats) bool {
			if s.Survives.Disks <= 0 {
				t.Fatalf("a stripe without a row is at risk: %+v", s.Survives)
			}
			return lookups.Load() >= 2
		})
		committed.Store(true)
		r.until(t, "the risk", func(s Stats) bool { return s.Survives.Disks == 0 })
	})
}

func TestSurvivalFollowsTheMapAtOnce(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.queueMissing(0)
		if s := r.queue.Load().Stats().Survives; s == nil || s.Disks != 1 {
			t.Fatalf("5 of 6 pieces survive %+v", s)
		}
		r.edit(func(m *topology.Map) { m.Hosts[3].State = topology.HostDown })
		if s := r.queue.Load().Stats().Survives; s.Disks != 0 {
			t.Fatalf("4 of 6 pieces survive %+v", s)
		}
	})
}

// settled writes one object of one 4+2 stripe and waits for all its pieces.
func (r *rig) settled(t *testing.T) (s ashlar.Stripe) {
	r.write(t, 2)
	r.c.Close(t.Context())
	return r.objects["k1"].ext.Stripe(ashlar.BucketID{}, "k1", 0)
}

// shift takes piece i of a stripe from one disk to another; to -1 loses it.
func (r *rig) shift(t *testing.T, s ashlar.Stripe, i, from, to int) {
	t.Helper()
	key := segment.Key{Stripe: s.ID, Piece: uint8(i)}
	rec, err := r.logs[from].Describe(t.Context(), key)
	if err == nil {
		rec.Data = make([]byte, ec.NewLayout(s.Code, int(s.Bytes)).PieceBytes())
		err = r.logs[from].ReadAt(t.Context(), key, rec.Data, 0)
	}
	if err == nil && to >= 0 {
		err = r.logs[to].Append(t.Context(), &rec)
	}
	if err == nil {
		err = r.logs[from].Delete(t.Context(), key)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestPiecesOnHandoffDisksStayQueued(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s := r.settled(t)
		r.referTo(t, func(string) bool { return true })
		q := r.queue.Load()
		for i := range 3 {
			r.shift(t, s, i, i, disks-1)
		}
		for i := range 3 {
			q.Add(stripe.Missed{PieceID: wire.PieceID{Stripe: s.ID, Index: uint8(i)}, Code: s.Code, StripeBytes: s.Bytes})
		}
		r.until(t, "an attempt", func(Stats) bool {
			q.mu.Lock()
			defer q.mu.Unlock()
			return q.mu.stripes[s.ID] == nil || q.mu.stripes[s.ID].failures > 0
		})
		if st := q.Stats(); st.Queued == 0 || st.Present != 0 || st.Unreadable != 0 {
			t.Fatalf("three pieces are on a handoff disk: %+v", st)
		}
		for i := range 3 {
			r.shift(t, s, i, disks-1, i)
		}
		r.until(t, "an empty queue", empty)
	})
}

// losing loses a source right after the rebuilt piece was stored.
type losing struct {
	wire.Pieces
	lose func()
}

func (l losing) PutPiece(ctx context.Context, p *wire.Piece) error {
	defer l.lose()
	return l.Pieces.PutPiece(ctx, p)
}

func TestALostSourceIsNotTakenForADelete(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	t.Run("committed", func(t *testing.T) { loseSourcesDuringRepair(t, true) })
	t.Run("uploading", func(t *testing.T) { loseSourcesDuringRepair(t, false) })
}

func loseSourcesDuringRepair(t *testing.T, hasRow bool) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s := r.settled(t)
		if hasRow {
			r.backdate(t, s, time.Now().Add(-2*uploadMax))
		}
		r.shift(t, s, 5, 5, -1)
		var puts atomic.Int32
		q, err := Open(Config{
			Dir: t.TempDir(), Maps: r.m.Load, Memory: r.share,
			Refers: func(context.Context, ashlar.StripeID, ashlar.Owner) (string, bool, error) { return "b/k1", hasRow, nil },
			Dial: func(h ashlar.HostID) (wire.Pieces, error) {
				return losing{r.stores[h-1], func() {
					if puts.Add(1) == 1 {
						r.shift(t, s, 0, 0, -1)
						r.shift(t, s, 1, 1, -1)
					}
				}}, nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := r.queue.Swap(q).Close(); err != nil {
			t.Fatal(err)
		}
		q.Add(stripe.Missed{PieceID: wire.PieceID{Stripe: s.ID, Index: 5}, Code: s.Code, StripeBytes: s.Bytes})
		r.until(t, "the first attempt", func(s Stats) bool { return s.Repaired+s.Failed > 0 })
		if !r.logs[5].Has(segment.Key{Stripe: s.ID, Piece: 5}) {
			t.Error("the rebuilt piece was deleted, and only three are left")
		}
	})
}

// mute fails the first requests for a header.
type mute struct {
	wire.Pieces
	left *atomic.Int32
}

func (m mute) DescribePiece(ctx context.Context, r wire.PieceRange) (wire.Piece, error) {
	if m.left.Add(-1) >= 0 {
		return wire.Piece{}, ashlar.E("describe", "", ashlar.Unavailable, nil)
	}
	return m.Pieces.DescribePiece(ctx, r)
}

// muted replaces the queue by one whose first n requests for a header fail.
func (r *rig) muted(t *testing.T, n int32) *Queue {
	var left atomic.Int32
	left.Store(n)
	q, err := Open(Config{
		Dir: t.TempDir(), Maps: r.m.Load, Memory: r.share,
		Dial: func(h ashlar.HostID) (wire.Pieces, error) { return mute{r.stores[h-1], &left}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := r.queue.Swap(q).Close(); err != nil {
		t.Fatal(err)
	}
	return q
}

func TestRebuiltPieceNamesItsOwner(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s := r.settled(t)
		r.shift(t, s, 5, 5, -1)
		q := r.muted(t, int32(s.Code.K))
		id := wire.PieceID{Stripe: s.ID, Index: 5}
		q.Add(stripe.Missed{PieceID: id, Code: s.Code, StripeBytes: s.Bytes})
		r.until(t, "the repair", func(s Stats) bool { return s.Repaired > 0 })
		m := r.m.Load()
		if p, err := r.stores[5].DescribePiece(t.Context(), wire.PieceRange{PieceID: id, Disk: m.Disks[5].ID, Epoch: m.Epoch}); err != nil || p.Owner.Key == "" {
			t.Errorf("owner %+v, error %v", p.Owner, err)
		}
	})
}
