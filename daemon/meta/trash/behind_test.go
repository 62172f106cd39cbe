package trash

import (
	"context"
	"errors"
	"testing"
	"time"

	"ashlar"
)

func TestABacklogLastsUntilAListIsFreedWithoutAFailure(t *testing.T) {
	b := newBench(t)
	b.limit.SetLimit(1e9)
	began, failure := b.now, errors.New("the disk has failed")
	b.throw(t, 2, "bad", 3*time.Hour, extents(1, 1))
	for range rowsPerPage * pagesPerPass { // so the last pass of the list succeeds
		b.throw(t, 2, "kept", 2*time.Hour, extents(1, 1))
	}
	b.MayFree = func(_ context.Context, _ ashlar.BucketID, key string) error {
		if key == "kept" {
			return ashlar.E("free", key, ashlar.Busy, nil)
		}
		return failure
	}
	for pass := range 4 {
		b.round(t.Context())
		if got, found := b.Behind(); !found || got != (Backlog{2, began, failure}) {
			t.Fatalf("after pass %d: %+v, %t", pass, got, found)
		}
		b.now = b.now.Add(backoffMax)
	}
	failure = nil
	b.round(t.Context())
	if _, found := b.Behind(); !found {
		t.Error("no backlog in the middle of the list")
	}
	b.round(t.Context())
	if got, found := b.Behind(); found {
		t.Errorf("with only kept entries: %+v", got)
	}
}

func TestAShardThatIsNotLedHasNoBacklog(t *testing.T) {
	b := newBench(t)
	b.Referee = referee(nil)
	b.throw(t, 1, "key", 2*time.Hour, extents(1, 1))
	for _, led := range [][]ashlar.ShardID{{1}, nil} {
		b.Led = func() []ashlar.ShardID { return led }
		b.round(t.Context())
		if _, found := b.Behind(); found != (led != nil) {
			t.Errorf("leading %v, it has a backlog: %t", led, found)
		}
	}
}

func TestAnEntryOfLiveDataMakesNoBacklogAndHidesNone(t *testing.T) {
	b := newBench(t)
	b.Referee = referee{2: true}
	failure := errors.New("the disk has failed")
	b.MayFree = func(context.Context, ashlar.BucketID, string) error { return failure }
	b.throw(t, 1, "bad", 3*time.Hour, extents(1, 1))
	live := extents(1, 1)
	live[0].Write = 2
	b.throw(t, 1, "live", 2*time.Hour, live)
	b.round(t.Context())
	if got, _ := b.Behind(); got.Err == nil || got.Err != failure {
		t.Errorf("beside a failure: %+v", got)
	}
	failure, b.now = nil, b.now.Add(backoffMax)
	b.round(t.Context())
	if got, found := b.Behind(); found || b.Stats().Held != 2 {
		t.Errorf("with only live data: %+v, %+v", got, b.Stats())
	}
}
