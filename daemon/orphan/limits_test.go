package orphan

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

const pastGrace = 2 * DefaultGrace

var errDown = errors.New("no response")

func (r *rig) want(t *testing.T, when string, want Stats) {
	t.Helper()
	if got := r.Stats(); got != want {
		t.Errorf("%s:\n got %+v\nwant %+v", when, got, want)
	}
}

func TestRunFreesAnOrphanAfterConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := newRig().cfg
		var freed atomic.Bool
		cfg.clock, cfg.Restored = nil, nil
		cfg.Delete = func(context.Context, ashlar.StripeID, ashlar.Code) error { freed.Store(true); return nil }
		s := New(cfg)
		go s.Run(t.Context())
		s.Look(t.Context(), []Stripe{{Written: time.Now().Add(-pastGrace)}})
		for _, step := range []struct {
			pause time.Duration
			freed bool
		}{{DefaultConfirm - 1, false}, {1, true}} {
			time.Sleep(step.pause)
			synctest.Wait()
			if freed.Load() != step.freed {
				t.Errorf("after %v more, freed: %t", step.pause, freed.Load())
			}
		}
		cfg.Referee = nil
		s = New(cfg)
		s.Look(t.Context(), []Stripe{{}})
		s.Run(t.Context())
		if s.Stats() != (Stats{}) {
			t.Errorf("without a referee: %+v", s.Stats())
		}
	})
}

func TestALookIsBackgroundWorkAndEndsWithItsContext(t *testing.T) {
	r := newRig()
	r.cfg.Describe = func(ctx context.Context, _ ashlar.DiskID, _ wire.PieceID) (wire.Piece, error) {
		if class := ashlar.IOClassOf(ctx); class != ashlar.IOScrub {
			t.Errorf("the record is read in class %v", class)
		}
		return wire.Piece{}, errDown
	}
	r.seen(t, 1, pastGrace)
	r.want(t, "the record cannot be read", Stats{Failed: 1})
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	r.Look(cancelled, []Stripe{{}})
	r.want(t, "after the end", Stats{Failed: 1})
}

func TestAnUploadIsLookedUpOnceBetweenTwoRounds(t *testing.T) {
	r := newRig()
	r.live[1] = true
	r.seen(t, 1, pastGrace)
	r.seen(t, 1, pastGrace)
	r.want(t, "while it has a row", Stats{Looked: 1})
	r.live[1] = false
	r.later(t, time.Minute)
	r.seen(t, 1, pastGrace)
	r.want(t, "after its delete", Stats{Looked: 2, Candidates: 1})
}

func TestJournalStripesAreFreedButNotCounted(t *testing.T) {
	r := newRig()
	r.live[ashlar.JournalWrite] = true
	r.seen(t, ashlar.JournalWrite, pastGrace)
	r.later(t, DefaultConfirm)
	r.live[ashlar.JournalWrite] = false
	id := r.seen(t, ashlar.JournalWrite, pastGrace)
	r.want(t, "as a candidate", Stats{})
	r.later(t, DefaultConfirm-1)
	if len(r.deleted) > 0 {
		t.Error("it is freed early")
	}
	r.later(t, 1)
	if !slices.Equal(r.deleted, []ashlar.StripeID{id}) {
		t.Errorf("freed %v", r.deleted)
	}
	r.want(t, "in the end", Stats{})
}

func TestAStripeThatMustStayWaitsForAnotherConfirm(t *testing.T) {
	r, stay := newRig(), errDown
	r.cfg.MayFree = func(context.Context, ashlar.BucketID, string) error { return stay }
	r.seen(t, 1, pastGrace)
	r.later(t, DefaultConfirm)
	stay = nil
	r.later(t, DefaultConfirm-1)
	r.want(t, "before", Stats{Looked: 1, Candidates: 1})
	r.later(t, 1)
	r.want(t, "afterwards", Stats{Looked: 1, Freed: 1, Bytes: 40})
}

// failingReferee fails one lookup.
type failingReferee struct {
	*rig
	left int // lookups before that
}

func (f *failingReferee) Refers(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error) {
	f.left--
	if f.left == -1 {
		return nil, errDown
	}
	return f.rig.Refers(ctx, bucket, key, extents)
}

func TestALookupThatFailsIsCountedAndRepeated(t *testing.T) {
	for nth := range 2 { // the second look, and the one before the delete
		r := newRig()
		r.seen(t, 1, pastGrace)
		r.cfg.Referee = &failingReferee{r, nth}
		r.later(t, DefaultConfirm)
		r.want(t, "after the failure", Stats{Looked: 1, Candidates: 1, Failed: 1})
		r.later(t, time.Minute)
		r.want(t, "in the end", Stats{Looked: 1, Freed: 1, Bytes: 40, Failed: 1})
	}
}

func TestATrashThatCannotBeReadIsCounted(t *testing.T) {
	r := newRig()
	r.seen(t, 1, pastGrace)
	damaged := meta.Put{Key: append([]byte{trash.Kind}, make([]byte, 16)...), Value: []byte("not a trash row")}
	if err := r.store.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{damaged}}); err != nil {
		t.Fatal(err)
	}
	r.later(t, DefaultConfirm)
	r.want(t, "afterwards", Stats{Looked: 1, Candidates: 1, Failed: 1})
}

// watchedReferee passes the context of each lookup to a function.
type watchedReferee struct {
	*rig
	watch func(context.Context)
}

func (w watchedReferee) Refers(ctx context.Context, bucket ashlar.BucketID, key string, extents []ashlar.Extent) ([]bool, error) {
	w.watch(ctx)
	return w.rig.Refers(ctx, bucket, key, extents)
}

// A round may have 100,000 candidates, so no timer may outlast its call.
func TestEveryCallHasADeadlineThatEndsWithIt(t *testing.T) {
	r, m := newRig(), &topology.Map{}
	var calls []context.Context
	watch := func(ctx context.Context) { calls = append(calls, ctx) }
	r.cfg.Referee, r.cfg.Maps = watchedReferee{r, watch}, func() *topology.Map { return m }
	r.cfg.Compared = func(ctx context.Context, _ *topology.Map) error { watch(ctx); return nil }
	r.cfg.Describe = func(ctx context.Context, _ ashlar.DiskID, _ wire.PieceID) (wire.Piece, error) {
		watch(ctx)
		return wire.Piece{Owner: rigOwner}, nil
	}
	r.seen(t, 1, pastGrace)
	r.later(t, DefaultConfirm)
	r.want(t, "afterwards", Stats{Looked: 1, Freed: 1, Bytes: 40})
	for i, ctx := range calls {
		if _, limited := ctx.Deadline(); !limited || ctx.Err() == nil {
			t.Errorf("call %d: %v", i, ctx)
		}
	}
}

func TestEachMapIsComparedOnceBeforeAnythingIsFreed(t *testing.T) {
	r, first, compared := newRig(), &topology.Map{}, 0
	r.cfg.Maps = func() *topology.Map {
		if len(r.deleted) == 2 {
			return &topology.Map{Epoch: 2}
		}
		return first
	}
	r.cfg.Compared = func(_ context.Context, m *topology.Map) error {
		compared++
		if m != first {
			return errDown
		}
		return nil
	}
	for write := range ashlar.WriteID(3) {
		r.seen(t, write+1, pastGrace)
	}
	r.later(t, DefaultConfirm)
	if len(r.deleted) != 2 || compared != 2 {
		t.Errorf("%d stripes are freed after %d comparisons", len(r.deleted), compared)
	}
}

// The piece is gone at the second try because the first has deleted it.
func TestAnOrphanCountsAsFreedAfterASecondTry(t *testing.T) {
	r := newRig()
	r.seen(t, 1, pastGrace)
	r.dead = errDown
	r.later(t, DefaultConfirm)
	r.dead, r.cfg.Describe = nil, func(context.Context, ashlar.DiskID, wire.PieceID) (wire.Piece, error) {
		return wire.Piece{}, ashlar.E("describe", "", ashlar.NotFound, nil)
	}
	r.later(t, time.Minute)
	r.want(t, "in the end", Stats{Looked: 1, Freed: 1, Bytes: 40, Failed: 1})
}

func TestMemoryIsBounded(t *testing.T) {
	r := newRig()
	filler := func(n int) ashlar.StripeID { return ashlar.StripeID{byte(n), byte(n >> 8), byte(n >> 16)} }
	for n := range rememberMax - 1 {
		r.mu.referred[ashlar.WriteID(100+n)] = true
	}
	for i, want := range []int{rememberMax, 1} {
		r.live[ashlar.WriteID(i+1)] = true
		r.seen(t, ashlar.WriteID(i+1), pastGrace)
		if len(r.mu.referred) != want {
			t.Errorf("%d uploads are remembered, want %d", len(r.mu.referred), want)
		}
	}
	r.from = topology.Restore{Created: topology.KeepAll, Adopted: r.now}
	for n := range keptMax - 1 {
		r.mu.kept[filler(n)] = Stripe{}
	}
	r.seen(t, 3, pastGrace)
	r.seen(t, 4, pastGrace)
	r.from = topology.Restore{}
	for n := range candidatesMax - 1 {
		r.mu.candidates[filler(n)] = candidate{}
	}
	r.seen(t, 5, pastGrace)
	r.seen(t, 6, pastGrace)
	r.want(t, "at the limits", Stats{Looked: 5, Candidates: candidatesMax, Kept: keptMax, KeptBytes: 40})
}
