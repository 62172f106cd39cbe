package trash

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

func TestASlowShardDelaysNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.Clock, b.now = nil, time.Now()
		for i := range rowsPerPage {
			b.throw(t, 1, fmt.Sprint(i), 2*time.Hour, extents(1, 1))
		}
		b.throw(t, 2, "quick", b.Grace-time.Second, extents(1, 1)) // due when shard 1 is stuck
		b.MayFree = func(ctx context.Context, _ ashlar.BucketID, key string) error {
			if key != "quick" {
				<-ctx.Done()
			}
			return ctx.Err()
		}
		ctx, stop := context.WithTimeout(t.Context(), 2*idle)
		defer stop()
		if err := b.Run(ctx); !errors.Is(err, context.DeadlineExceeded) || len(b.left(t, 1)) != rowsPerPage || len(b.left(t, 2)) != 0 {
			t.Errorf("%v: freed %v", err, b.disks.deleted)
		}
	})
}

func TestASharedLookKeepsOnlyWhatIsReferenced(t *testing.T) {
	b := newBench(t)
	b.Referee = referee{4: true}
	all := extents(6, 1)
	for i := range 3 {
		b.throw(t, 1, "key", 2*time.Hour-time.Duration(i), all[2*i:2*i+2])
	}
	b.round(t.Context())
	if left := b.left(t, 1); len(left) != 1 || left[0].Extents[1].Write != 4 || b.disks.deleted["key"] != 4 {
		t.Errorf("left %v, freed %v", left, b.disks.deleted)
	}
}

func TestWhatIsNotClearedGetsTheFullChecks(t *testing.T) {
	b := newBench(t)
	b.Referee = referee{2: true}
	b.Cleared = func(_ context.Context, entries []Entry) bool { return entries[0].Key == "cleared" }
	b.throw(t, 1, "cleared", 2*time.Hour, extents(2, 1))
	b.throw(t, 1, "live", 2*time.Hour, extents(2, 1))
	b.throw(t, 1, "dead", 2*time.Hour, extents(1, 1))
	b.round(t.Context())
	if left := b.left(t, 1); len(left) != 1 || left[0].Key != "live" || b.disks.deleted["live"] != 0 {
		t.Errorf("left %v, freed %v", left, b.disks.deleted)
	}
}
