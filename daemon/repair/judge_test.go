package repair

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/health"
	"ashlar/segment"
)

// referTo restarts the queue of a rig with metadata that refers to the keys that ok takes.
func (r *rig) referTo(t *testing.T, ok func(key string) bool) {
	t.Helper()
	r.refers = func(_ context.Context, _ ashlar.StripeID, o ashlar.Owner) (string, bool, error) {
		return "bucket/" + o.Key, ok(o.Key), nil
	}
	if err := r.queue.Load().Close(); err != nil {
		t.Fatal(err)
	}
	r.start(t)
}

// TestLostStripesAreToldFromDeletedOnes loses the content of three disks where 4+2 survives
// two: reads fail, and the objects are counted and named until a disk is back with its
// pieces.
func TestLostStripesAreToldFromDeletedOnes(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 6)
		r.referTo(t, func(string) bool { return true })
		var intact [3][]byte
		for i := range intact {
			r.kill(i)
			r.devs[i].Revive()
			intact[i] = make([]byte, r.devs[i].Bytes())
			if _, err := r.devs[i].ReadAt(intact[i], 0); err != nil {
				t.Fatal(err)
			}
			r.devs[i].Rot(0, r.devs[i].Bytes(), true)
			r.revive(t, i)
		}
		var want []string
		for key := range r.objects {
			if r.read(key) != nil {
				want = append(want, "bucket/"+key)
			}
		}
		slices.Sort(want)
		if len(want) == 0 {
			t.Fatal("every object can be read: the test proves nothing")
		}
		r.until(t, "the unreadable objects", func(s Stats) bool { return len(s.Objects) == len(want) && s.Survives != nil })
		s := r.queue.Load().Stats()
		if !slices.Equal(s.Objects, want) || s.Unreadable == 0 || s.Gone > 0 || *s.Survives != (health.Survival{Disks: -1, Hosts: -1, Zones: -1}) {
			t.Errorf("%s cannot be read; told: %+v, survives %+v", strings.Join(want, " "), s, s.Survives)
		}

		r.kill(0)
		r.devs[0].Revive()
		if _, err := r.devs[0].WriteAt(intact[0], 0); err != nil {
			t.Fatal(err)
		}
		r.revive(t, 0)
		r.until(t, "repair from the disk that is back", func(s Stats) bool { return s.Queued == 0 && s.Unreadable == 0 && s.Objects == nil })
		r.readAll(t)
	})
}

// TestLeftoversOfDeletedObjectsLeaveTheQueue: too few pieces, and no row refers to them.
func TestLeftoversOfDeletedObjectsLeaveTheQueue(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.write(t, 4)
		r.referTo(t, func(string) bool { return false })
		for i := range 3 {
			r.kill(i)
			r.devs[i].Revive()
			r.devs[i].Rot(0, r.devs[i].Bytes(), true)
			r.revive(t, i)
		}
		for key := range r.objects {
			_ = r.read(key) // reports what it misses
		}
		r.until(t, "an empty queue", func(s Stats) bool { return s.Queued == 0 && s.Gone > 0 })
		if s := r.queue.Load().Stats(); s.Unreadable != 0 || s.Objects != nil {
			t.Errorf("%+v", s)
		}
	})
}

// TestStripeWithoutAReadableRecord: two copies of a small object are gone, and the last one
// is damaged, header and all. Only the rows can tell a leftover from a loss.
func TestStripeWithoutAReadableRecord(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	for _, refers := range []bool{false, true} {
		clocktest.WithFakeClock(t, func(t *testing.T) {
			r := newRig(t)
			var asked atomic.Int32
			r.owner = func(ashlar.StripeID) (ashlar.Owner, bool, bool) {
				return ashlar.Owner{Key: "k0"}, refers, asked.Add(1) > 2 // it takes a while
			}
			r.referTo(t, func(key string) bool { return refers && key == "k0" })
			r.write(t, 1)
			for s := range r.objects["k0"].ext.Stripes(ashlar.BucketID{}, "k0", 0, 1) {
				for i := range s.Code.Pieces() {
					for !r.logs[i].Has(segment.Key{Stripe: s.ID, Piece: uint8(i)}) {
						time.Sleep(time.Millisecond) // acknowledged with a quorum, and the rest is under way
					}
				}
				for i := range 2 {
					if err := r.logs[i].Delete(t.Context(), segment.Key{Stripe: s.ID, Piece: uint8(i)}); err != nil {
						t.Fatal(err)
					}
				}
				r.devs[2].Rot(72*ashlar.KiB, ashlar.MiB, true)
				r.queue.Load().Add(stripe.Missed{PieceID: wire.PieceID{Stripe: s.ID}, Code: s.Code, StripeBytes: s.Bytes})
			}
			if !refers {
				r.until(t, "an empty queue", func(s Stats) bool { return s.Queued == 0 && s.Gone > 0 && s.Unreadable == 0 })
				return
			}
			r.until(t, "the unreadable objects", func(s Stats) bool { return s.Unreadable == 1 && slices.Equal(s.Objects, []string{"bucket/k0"}) })
		})
	}
}

// The row of an upload is committed after its stripes are stored.
func TestStripeOnHandoffDisksWaitsForItsRow(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s := r.settled(t)
		r.referTo(t, func(string) bool { return false })
		q := r.queue.Load()
		for i := range 3 {
			r.shift(t, s, i, i, disks-1)
		}
		r.shift(t, s, 3, 3, -1)
		q.Add(stripe.Missed{
			PieceID: wire.PieceID{Stripe: s.ID, Index: 3}, Code: s.Code, StripeBytes: s.Bytes, Owner: ashlar.Owner{Key: "k0"}, Written: time.Now(),
		})
		r.until(t, "a decision", func(st Stats) bool { return st.Gone+st.Repaired > 0 })
		if st := q.Stats(); st.Gone > 0 || !r.logs[3].Has(segment.Key{Stripe: s.ID, Piece: 3}) {
			t.Errorf("the missing piece was not rebuilt: %+v", st)
		}
	})
}

// One of its three disks does not respond, as when a disk has died.
func TestDeletedJournalStripeLeavesTheQueueAtOnce(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.referTo(t, func(string) bool { return false })
		r.kill(2)
		q, code := r.queue.Load(), ashlar.Code{K: 1, M: 2}
		x := ashlar.Extent{Write: ashlar.JournalWrite, Bytes: 100, StripeBytes: 100, Large: code, Small: code}
		q.Add(stripe.Missed{
			PieceID: wire.PieceID{Stripe: x.Stripe(ashlar.JournalBucket(), "k", 0).ID}, Code: code, StripeBytes: 100,
			Owner: ashlar.Owner{Bucket: ashlar.JournalBucket(), Key: "k"}, Written: time.Now(),
		})
		r.until(t, "a decision", func(s Stats) bool { return s.Gone+s.Failed > 0 })
		if s := q.Stats(); s.Failed > 0 {
			t.Fatalf("it waits for a row: %+v", s)
		}
		r.until(t, "an empty queue", func(s Stats) bool { return s.Queued == 0 })
	})
}

func TestPieceOfARetiredCodeLeavesTheQueue(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.queue.Load().Add(stripe.Missed{PieceID: wire.PieceID{Stripe: ashlar.StripeID{1}, Index: 11}, Code: ashlar.Code{K: 8, M: 4}, StripeBytes: 100})
		r.until(t, "an empty queue", func(s Stats) bool { return s.Queued == 0 && s.Gone == 1 })
	})
}
