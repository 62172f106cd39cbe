package repair

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/placement/topology"
)

// lacking writes one stripe and deletes its last piece, whose bytes it returns.
func (r *rig) lacking(t *testing.T) (ashlar.Stripe, wire.PieceRange, []byte) {
	t.Helper()
	data := bytes.Repeat([]byte("1234567"), 300_000)
	ext, err := r.c.WriteStripes(t.Context(), wire.WriteRequest{Key: "k", Bytes: int64(len(data)), Ack: wire.AckAll}, bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	r.objects["k"] = object{data, ext}
	s, m := ext.Stripe(ashlar.BucketID{}, "k", 0), r.m.Load()
	at := wire.PieceRange{PieceID: wire.PieceID{Stripe: s.ID, Index: 5}, Disk: m.Disks[5].ID, Epoch: m.Epoch}
	piece := make([]byte, ec.LayoutOf(s).PieceBytes())
	if err := r.stores[5].GetPiece(t.Context(), at, piece); err != nil {
		t.Fatal(err)
	}
	if err := r.stores[5].DeletePiece(t.Context(), at.Disk, at.Epoch, at.PieceID); err != nil {
		t.Fatal(err)
	}
	return s, at, piece
}

// With 8+4 and pieces of 2 MB that is 4.5 reads for each rebuilt MB.
func TestOwnerCostsNoDeviceRead(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s, at, _ := r.lacking(t)
		reads := func() (n int64) {
			for _, d := range r.devs {
				n += int64(d.Counts().Reads)
			}
			return n
		}
		before := reads()
		r.queue.Load().Add(stripe.Missed{PieceID: at.PieceID, Code: s.Code, StripeBytes: s.Bytes})
		r.until(t, "the repair", empty)
		if got := reads() - before; got != 4+1 {
			t.Errorf("%d device reads, want four sources and the read-back", got)
		}
		if p, err := r.stores[5].DescribePiece(t.Context(), at); err != nil || p.Owner.Key != "k" {
			t.Errorf("owner %+v, error %v", p.Owner, err)
		}
	})
}

func TestWrongReportsMakeNoWrongPieces(t *testing.T) {
	for name, wrong := range map[string]func(*stripe.Missed){
		"copies":  func(m *stripe.Missed) { m.Code, m.StripeBytes = ashlar.Code{K: 1, M: 5}, m.StripeBytes/4 },
		"shorter": func(m *stripe.Missed) { m.StripeBytes /= 2 },
		"longer":  func(m *stripe.Missed) { m.StripeBytes *= 2 },
	} {
		t.Run(name, func(t *testing.T) {
			clocktest.WithFakeClock(t, func(t *testing.T) {
				r := newRig(t)
				r.referTo(t, func(string) bool { return true })
				s, at, want := r.lacking(t)
				miss := stripe.Missed{PieceID: at.PieceID, Code: s.Code, StripeBytes: s.Bytes, Owner: ashlar.Owner{Key: "k"}}
				wrong(&miss)
				r.queue.Load().Add(miss)
				r.until(t, "the repair", empty)
				got := make([]byte, len(want))
				if err := r.stores[5].GetPiece(t.Context(), at, got); err != nil || !bytes.Equal(got, want) {
					t.Errorf("the piece is wrong, or %v", err)
				}
			})
		})
	}
}

func TestAWrongReportWaitsForAHeader(t *testing.T) {
	integrationtest.Slow(t, "waits for seconds")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		r.referTo(t, func(string) bool { return true })
		s, at, want := r.lacking(t)
		r.muted(t, 1).Add(stripe.Missed{PieceID: at.PieceID, Code: ashlar.Code{K: 1, M: 5}, StripeBytes: s.Bytes / 4, Owner: ashlar.Owner{Key: "k"}})
		r.until(t, "the repair", empty)
		got := make([]byte, len(want))
		if err := r.stores[5].GetPiece(t.Context(), at, got); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the piece is wrong, or %v", err)
		}
	})
}

func TestStripeDeletedWhileItWaitsNeedsNoWalk(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		var walks atomic.Int32
		r.owner = func(ashlar.StripeID) (ashlar.Owner, bool, bool) { walks.Add(1); return ashlar.Owner{}, false, true }
		r.referTo(t, func(key string) bool { return key != "k" })
		s, at, _ := r.lacking(t)
		r.stores[0].Deleting = func(ctx context.Context, host wire.Pieces, at wire.PieceRange) {
			r.queue.Load().Deleting(ctx, host, at)
		}
		r.edit(func(m *topology.Map) { m.Disks[5].State = topology.DiskFailed })
		r.queue.Load().Add(stripe.Missed{PieceID: at.PieceID, Code: s.Code, StripeBytes: s.Bytes})
		if err := r.c.DeleteStripe(t.Context(), s.ID, s.Code); !ashlar.Is(err, ashlar.Unavailable) {
			t.Fatalf("a delete with a failed disk: %v", err)
		}
		r.edit(func(m *topology.Map) { m.Disks[5].State = topology.DiskUp })
		r.until(t, "an empty queue", empty)
		if stats := r.queue.Load().Stats(); stats.Gone != 1 || walks.Load() != 0 {
			t.Errorf("%d walks through all rows, %+v", walks.Load(), stats)
		}
	})
}

func TestDeleteMayOutlastTheQueue(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t)
		s, at, _ := r.lacking(t)
		q, err := Open(Config{Dir: t.TempDir(), Maps: func() *topology.Map { return nil }})
		if err != nil {
			t.Fatal(err)
		}
		q.Add(stripe.Missed{PieceID: at.PieceID, Code: s.Code, StripeBytes: s.Bytes})
		if err := q.Close(); err != nil {
			t.Fatal(err)
		}
		at.Index, at.Disk = 0, r.m.Load().Disks[0].ID
		q.Deleting(t.Context(), r.stores[0], at) // Pebble panics if it is used now
	})
}
