package repair

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/clocktest"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// move gives the position of disk i to the disk that is in no group.
func (r *rig) move(i int) {
	r.edit(func(m *topology.Map) {
		g := &m.Groups[0]
		g.Fills = append(g.Fills, topology.Fill{Position: uint8(i), From: g.Disks[i], Since: m.Epoch})
		g.Disks[i], g.Moved = disks-1, m.Epoch
	})
}

// report queues piece i of every stripe and returns how many those are.
func (r *rig) report(i int) (n uint64) {
	for key, o := range r.objects {
		for s := range o.ext.Stripes(ashlar.BucketID{}, key, 0, o.ext.Bytes) {
			if i < s.Code.Pieces() {
				r.queue.Load().Add(stripe.Missed{PieceID: wire.PieceID{Stripe: s.ID, Index: uint8(i)}, Code: s.Code, StripeBytes: s.Bytes})
				n++
			}
		}
	}
	return n
}

// TestPiecesThatWillBeMovedAreNotRebuilt: the new disk of a position has nothing, and the previous one has it
// all; then half of that is damaged.
func TestPiecesThatWillBeMovedAreNotRebuilt(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 8)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r.c.Close(ctx) // all pieces have landed
		r.move(1)
		n := r.report(1)
		r.until(t, "a look", empty)
		if s := r.queue.Load().Stats(); s.Present != n || s.Repaired != 0 {
			t.Errorf("%d pieces wait for the mover: %+v", n, s)
		}

		r.devs[1].Rot(0, r.devs[1].Bytes(), true)
		r.report(1)
		r.until(t, "repair", empty)
		if s := r.queue.Load().Stats(); s.Repaired != n || s.Gone != 0 {
			t.Errorf("%d pieces cannot be read on the disk before: %+v", n, s)
		}
		if got := r.logs[disks-1].Usage().Records; uint64(got) != n {
			t.Errorf("the new disk has %d of %d pieces", got, n)
		}
		r.kill(0)
		r.kill(1)
		r.kill(3)
		r.readAll(t)
	})
}

// TestSourcesOnDisksBefore makes pieces from others of which one has to be brought.
func TestSourcesOnDisksBefore(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r.c.Close(ctx)
		r.move(0)
		n := uint64(0)
		for key, o := range r.objects {
			for s := range o.ext.Stripes(ashlar.BucketID{}, key, 0, o.ext.Bytes) {
				for i := 1; i < 1+int(s.Code.M); i++ {
					if err := r.logs[i].Delete(t.Context(), segment.Key{Stripe: s.ID, Piece: uint8(i)}); err != nil {
						t.Fatal(err)
					}
					n++
				}
			}
		}
		r.report(1)
		r.report(2)
		r.until(t, "repair", empty)
		if s := r.queue.Load().Stats(); s.Repaired != n || s.Gone != 0 {
			t.Errorf("%d pieces are lost: %+v", n, s)
		}
		r.readAll(t)
	})
}

// TestWaits asks by group and position, also after the groups were split.
func TestWaits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		q := r.queue.Load()
		for i := range 3 {
			r.edit(func(m *topology.Map) { m.Disks[i].State = topology.DiskFailed }) // so that it waits
		}
		one := stripe.Missed{PieceID: wire.PieceID{Stripe: ashlar.StripeID{0xC0}, Index: 2}, Code: ashlar.Code{K: 4, M: 2}, StripeBytes: 9}
		if q.Waits(0, 2) {
			t.Error("nothing was queued")
		}
		q.Add(one)
		if !q.Pending(one.PieceID) || q.Pending(wire.PieceID{Stripe: one.Stripe}) {
			t.Error("the piece at position 2 is pending, and no other one")
		}
		if !q.Waits(0, 2) || q.Waits(0, 1) {
			t.Error("the piece at position 2 waits, and no other one")
		}
		r.edit(func(m *topology.Map) {
			m.Settings.GroupBits = 2
			m.Groups = append(m.Groups, m.Groups[0], m.Groups[0], m.Groups[0])
		})
		if !q.Waits(3, 2) || q.Waits(0, 2) {
			t.Error("the piece belongs to the last of four groups")
		}
		q.putOff(one.Stripe)
		if q.Pending(one.PieceID) || !q.Waits(3, 2) {
			t.Error("after a failure the piece waits, and is not pending")
		}
		q.forget(one.PieceID)
		if q.Waits(3, 2) {
			t.Error("nothing is queued any more")
		}
	})
}

// TestSourcesOnAnyDisk: three of six pieces are on a disk that is in no group, where a
// restored map does not look for them, and a fourth is lost.
func TestSourcesOnAnyDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 4)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		r.c.Close(ctx)
		r.referTo(t, func(string) bool { return true })
		lost := uint64(0)
		for key, o := range r.objects {
			for s := range o.ext.Stripes(ashlar.BucketID{}, key, 0, o.ext.Bytes) {
				for i := range int(s.Code.M) + 1 {
					id := segment.Key{Stripe: s.ID, Piece: uint8(i)}
					rec, err := r.logs[i].Describe(t.Context(), id)
					if err != nil {
						t.Fatal(err)
					}
					rec.Data = make([]byte, ec.NewLayout(s.Code, int(s.Bytes)).PieceBytes())
					if err := r.logs[i].ReadAt(t.Context(), id, rec.Data, 0); err != nil {
						t.Fatal(err)
					}
					if err := r.logs[disks-1].Append(t.Context(), &rec); err != nil {
						t.Fatal(err)
					}
					if err := r.logs[i].Delete(t.Context(), id); err != nil {
						t.Fatal(err)
					}
				}
				if s.Code.K > 1 {
					if err := r.logs[5].Delete(t.Context(), segment.Key{Stripe: s.ID, Piece: 5}); err != nil {
						t.Fatal(err)
					}
					lost++
				}
			}
		}
		r.report(5)
		r.until(t, "repair", empty)
		if s := r.queue.Load().Stats(); s.Repaired != lost || s.Gone != 0 || s.Unreadable != 0 {
			t.Errorf("%d pieces are lost: %+v", lost, s)
		}
	})
}
