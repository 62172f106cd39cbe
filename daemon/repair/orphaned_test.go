package repair

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// backdate rewrites the records of a stripe as if it had been stored at another time.
func (r *rig) backdate(t *testing.T, s ashlar.Stripe, written time.Time) {
	t.Helper()
	for i := range s.Code.Pieces() {
		key := segment.Key{Stripe: s.ID, Piece: uint8(i)}
		rec, err := r.logs[i].Describe(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		rec.Data, rec.Written = make([]byte, ec.NewLayout(s.Code, int(s.Bytes)).PieceBytes()), written
		err = errors.Join(r.logs[i].ReadAt(t.Context(), key, rec.Data, 0), r.logs[i].Delete(t.Context(), key), r.logs[i].Append(t.Context(), &rec))
		if err != nil {
			t.Fatal(err)
		}
	}
}

// The orphan search has deleted one piece, and has yet to reach the others.
func TestOrphanIsNotRestored(t *testing.T) {
	const old = uploadMax + time.Hour
	absent := func(context.Context) (bool, error) { return false, nil }
	for name, c := range map[string]struct {
		age      time.Duration
		row      func(context.Context) (bool, error)
		edit     func(*topology.Map)
		repaired bool
		lookups  int32
	}{
		"orphan":    {age: old, row: absent, lookups: 2},
		"live":      {age: old, row: func(context.Context) (bool, error) { return true, nil }, repaired: true, lookups: 2},
		"uploading": {age: uploadMax - time.Hour, row: absent, repaired: true},
		"no metadata": {age: old, repaired: true, lookups: 2, row: func(context.Context) (bool, error) {
			return false, errors.New("no majority")
		}},
		"metadata hangs": {age: old, repaired: true, lookups: 1, row: func(ctx context.Context) (bool, error) {
			<-ctx.Done()
			return false, ctx.Err()
		}},
		"restored": {age: old, row: absent, repaired: true, edit: func(m *topology.Map) { m.Restore.Created = topology.KeepAll }},
		"rebuild": {age: old, row: absent, repaired: true, edit: func(m *topology.Map) {
			m.Groups[0].Fills = []topology.Fill{{Position: 3, From: disks - 1}}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			clocktest.WithFakeClock(t, func(t *testing.T) {
				r := newRig(t)
				s := r.settled(t)
				r.backdate(t, s, time.Now().Add(-c.age))
				if c.edit != nil {
					r.edit(c.edit)
				}
				var lookups atomic.Int32
				r.refers = func(ctx context.Context, _ ashlar.StripeID, _ ashlar.Owner) (string, bool, error) {
					lookups.Add(1)
					refers, err := c.row(ctx)
					return "bucket/k1", refers, err
				}
				if err := r.queue.Load().Close(); err != nil {
					t.Fatal(err)
				}
				r.start(t)
				key := segment.Key{Stripe: s.ID, Piece: 3}
				for round := range uint64(2) {
					if r.logs[3].Has(key) {
						r.shift(t, s, 3, 3, -1)
					}
					r.queue.Load().Add(stripe.Missed{PieceID: wire.PieceID{Stripe: s.ID, Index: 3}, Code: s.Code, StripeBytes: s.Bytes})
					r.until(t, "a decision", func(st Stats) bool { return st.Queued == 0 && st.Gone+st.Repaired > round })
					if r.logs[3].Has(key) != c.repaired {
						t.Fatalf("repaired: %v, want %v", !c.repaired, c.repaired)
					}
				}
				if n := lookups.Load(); n != c.lookups {
					t.Errorf("%d lookups, want %d", n, c.lookups)
				}
			})
		})
	}
}
