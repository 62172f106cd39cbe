package trash

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

var errStore = errors.New("the shard has no leader")

// failingStore fails one call, counted from 1, and keeps the contexts of all.
type failingStore struct {
	meta.Store
	failing int
	calls   []context.Context
}

func (s *failingStore) fails(ctx context.Context) bool {
	s.calls = append(s.calls, ctx)
	return len(s.calls) == s.failing
}

func (s *failingStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if s.fails(ctx) {
		return meta.Row{}, errStore
	}
	return s.Store.Get(ctx, shard, key)
}

func (s *failingStore) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	if s.fails(ctx) {
		return meta.ScanPage{}, errStore
	}
	return s.Store.Scan(ctx, shard, req)
}

func (s *failingStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if s.fails(ctx) {
		return errStore
	}
	return s.Store.Commit(ctx, shard, txn)
}

func (b *bench) keepLog() *strings.Builder {
	var log strings.Builder
	b.Log = slog.New(slog.NewTextHandler(&log, nil))
	return &log
}

func TestEveryFailureOfTheStoreIsReportedAndRetried(t *testing.T) {
	for failing := 1; failing <= 3; failing++ { // the end of the grace, the list, the deletion of the row
		b := newBench(t)
		b.throw(t, 1, "key", b.Grace+time.Minute, extents(1, 7))
		log := b.keepLog()
		b.Store = &failingStore{Store: b.Store, failing: failing}
		b.round(t.Context())
		if got := b.Stats(); got != (Stats{Errors: 1}) || len(b.left(t, 1)) != 1 || !strings.Contains(log.String(), errStore.Error()) {
			t.Errorf("call %d fails: %+v, log %q", failing, got, log)
		}
		b.now = b.now.Add(backoffMin)
		b.round(t.Context())
		if got := b.Stats(); got != (Stats{Rows: 1, Bytes: 7, Errors: 1, Lag: time.Minute + backoffMin}) || len(b.left(t, 1)) != 0 {
			t.Errorf("after call %d has failed: %+v", failing, got)
		}
		store := &failingStore{Store: b.Store}
		b.Store = store
		if b.round(t.Context()) || len(store.calls) != 2*len(b.Led()) {
			t.Errorf("after call %d has failed, an idle round takes %d calls", failing, len(store.calls))
		}
	}
}

func TestADamagedRowStaysAndIsReported(t *testing.T) {
	b := newBench(t)
	key, log := b.putDamaged(t, 2*time.Hour), b.keepLog()
	b.Referee = referee(nil) // it fails, and is not asked
	b.round(t.Context())
	if _, err := b.Store.Get(t.Context(), 1, key); err != nil || b.Stats() != (Stats{Errors: 1}) || !strings.Contains(log.String(), "trash: decode") {
		t.Errorf("%v, %+v, log %q", err, b.Stats(), log)
	}
}

func TestAnUnknownEndOfTheGraceFreesNothing(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "key", time.Minute, extents(1, 1))
	b.put(t, []byte(dueKey), append([]byte{format + 1}, before(b.now)[1:]...))
	b.round(t.Context())
	if b.disks.calls != 0 || b.Stats() != (Stats{Errors: 1}) {
		t.Errorf("%d deletes, %+v", b.disks.calls, b.Stats())
	}
}

func TestAStoppedWorkerBeginsNothingAndWarnsOfNothing(t *testing.T) {
	b := newBench(t)
	for range rowsPerPage + 1 {
		b.throw(t, 1, "key", 2*time.Hour, extents(1, 1))
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	b.MayFree = func(context.Context, ashlar.BucketID, string) error { stop(); return nil }
	store, log := &failingStore{Store: b.Store}, b.keepLog()
	b.Store = store
	b.round(ctx)
	if calls := len(store.calls); calls != 2 || b.disks.calls != 0 || log.Len() > 0 || len(b.left(t, 1)) != rowsPerPage+1 {
		t.Errorf("%d calls of the store, %d deletes, log %q", calls, b.disks.calls, log)
	}
}

func TestANewTermAsLeaderBeginsWithoutAPause(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "key", 2*time.Hour, extents(1, 1))
	b.Store = &failingStore{Store: b.Store, failing: 1}
	for _, led := range [][]ashlar.ShardID{{1}, nil, {1}} {
		b.Led = func() []ashlar.ShardID { return led }
		b.round(t.Context())
	}
	if left := b.left(t, 1); len(left) != 0 {
		t.Errorf("left %v", left)
	}
}

func TestABacklogIsFreedWithoutIdling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		const rows = rowsPerPage*pagesPerPass + 1
		for range rows {
			b.throw(t, 1, "key", 2*time.Hour, extents(1, 1))
		}
		ctx, stop := context.WithTimeout(t.Context(), idle-time.Second)
		defer stop()
		if err := b.Run(ctx); !errors.Is(err, context.DeadlineExceeded) || b.Stats().Rows != rows {
			t.Errorf("%v, %+v", err, b.Stats())
		}
	})
}

// watchedDisks keep the contexts of their calls in a failingStore.
type watchedDisks struct {
	wire.Stripes
	store *failingStore
}

func (d watchedDisks) DeleteStripes(ctx context.Context, _ ashlar.BucketID, _ string, _ []ashlar.Extent) error {
	d.store.calls = append(d.store.calls, ctx)
	return nil
}

// The worker's own context lives as long as the daemon.
func TestEveryCallHasADeadlineAndReleasesIt(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "key", 2*time.Hour, []ashlar.Extent{{Write: 1}})
	store := &failingStore{Store: b.Store}
	b.Store, b.Stripes = store, watchedDisks{store: store}
	b.MayFree = func(ctx context.Context, _ ashlar.BucketID, _ string) error {
		store.calls = append(store.calls, ctx)
		return nil
	}
	b.round(t.Context())
	if b.Stats().Rows != 1 {
		t.Fatalf("%+v", b.Stats())
	}
	for i, ctx := range store.calls {
		if _, bounded := ctx.Deadline(); !bounded || ctx.Err() == nil {
			t.Errorf("call %d: has a deadline %t, ended %v", i+1, bounded, ctx.Err())
		}
	}
}

// Another leader has freed the entry meanwhile.
func TestAPartlyFreedEntryDoesNotComeBack(t *testing.T) {
	b := newBench(t)
	b.throw(t, 1, "huge", 2*time.Hour, extents(10, 100*16<<20)) // two calls
	other := newBench(t)
	other.Store = b.Store
	b.disks.fail = func(_ string, call int) error {
		if call == 1 {
			return nil
		}
		other.round(t.Context())
		return errors.New("the disk has failed")
	}
	b.round(t.Context())
	if len(b.left(t, 1)) != 0 {
		t.Errorf("left %v", b.left(t, 1))
	}
}

func TestMayFreeDoesNotOverruleTheReferee(t *testing.T) {
	for _, r := range []referee{nil, {1: true}} {
		b := newBench(t)
		b.Referee, b.MayFree = r, func(context.Context, ashlar.BucketID, string) error { return nil }
		b.throw(t, 1, "key", 2*time.Hour, extents(1, 1))
		b.round(t.Context())
		if b.disks.calls > 0 {
			t.Errorf("it is freed in spite of %v", r)
		}
	}
}

func TestEntriesThatFailCountAsNotFreedAndWaitForThePause(t *testing.T) {
	b := newBench(t)
	log := b.keepLog()
	b.disks.fail = func(_ string, call int) error {
		if call == 1 {
			return nil
		}
		return errors.New("the disk has failed")
	}
	b.throw(t, 1, "huge", 2*time.Hour, extents(10, 100*16<<20)) // two calls
	b.round(t.Context())
	b.throw(t, 1, "next", time.Hour+1, extents(1, 1))
	b.round(t.Context())
	b.round(t.Context())
	if b.Stats() != (Stats{Errors: 2}) || b.disks.calls != 3 || !strings.Contains(log.String(), " entries=1 ") {
		t.Errorf("%+v after %d deletes, log %q", b.Stats(), b.disks.calls, log)
	}
}
