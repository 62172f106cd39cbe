package split_test

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/s3gw/internal/buckets/split"
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

func isCopyStep(txn *meta.Txn, j *split.Operation) bool {
	return len(txn.Puts) > 0 && slices.ContainsFunc(j.Targets, func(p *row.Partition) bool {
		return bytes.Equal(txn.Puts[0].Key, j.Partition(p).Copy(p.Guard))
	})
}

// A step takes five seconds and about 120 writes, so a split can follow 24 writes a second. With a
// feed, which has the attributes too, it can follow half as many. These clients do not wait for
// responses, so no delay slows them.
func TestSplitWaitsUntilItHasCaughtUp(t *testing.T) {
	integrationtest.Slow(t, "takes some seconds")
	t.Parallel()
	t.Run("redo log", func(t *testing.T) { splitUnderWrites(t, false, 30, 16) })
	t.Run("feed", func(t *testing.T) { splitUnderWrites(t, true, 18, 6) })
}

func splitUnderWrites(t *testing.T, feed bool, tooFast, fast time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		r := BareRig(ctx)
		Want(t, r.CreateBucketWith(ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
		if feed {
			r.Feed(t, "b", FeedReader)
		}
		Want(t, r.SplitPartition(ctx, "b", 0), nil)
		j, err := r.Internals().Splits.OperationAt(ctx, row.RelocationKey(r.BucketID(t)))
		Want(t, err, nil)
		var fenced atomic.Bool
		var stepsInPause, pace, written atomic.Int64
		r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
			switch source := j.LoggedSource(); {
			case len(txn.Puts) > 0 && bytes.Equal(txn.Puts[0].Key, source.Retired(source.GuardID)):
				fenced.Store(true)
			case isCopyStep(txn, j) && fenced.Load():
				stepsInPause.Add(1)
			case isCopyStep(txn, j):
				time.Sleep(2500 * time.Millisecond)
			}
			return next()
		})
		r.Meta.OnScan(func(req meta.ScanRequest) {
			if req.Start[0] == row.KindRedo && !fenced.Load() {
				time.Sleep(2500 * time.Millisecond)
			}
		})
		var all sync.WaitGroup
		s := r.Mover()
		all.Go(func() { s.RunPartitions(ctx, 0) })
		pace.Store(int64(time.Second / tooFast))
		all.Go(func() {
			large := store.Attributes{User: map[string]string{"m": strings.Repeat("x", 8*ashlar.KiB)}}
			for ; pace.Load() > 0; time.Sleep(time.Duration(pace.Load())) {
				all.Go(func() {
					if _, err := r.PutObject(ctx, &store.PutRequest{Bucket: "b", Key: Numbered(int(written.Add(1))), Attributes: large}, Body(nil)); err != nil {
						t.Error(err)
					}
				})
			}
		})
		time.Sleep(4*time.Minute + 30*time.Second)
		if got := s.StalledRelocation(); fenced.Load() || !strings.Contains(got, "reduce the writes") {
			t.Errorf("while clients are faster: fenced %v, reported %q", fenced.Load(), got)
		}
		pace.Store(int64(time.Second / fast))
		for n := 0; n < 90 && !fenced.Load(); n++ {
			time.Sleep(10 * time.Second)
		}
		pace.Store(0)
		time.Sleep(10 * time.Second)
		if steps := stepsInPause.Load(); steps < 2 || steps > 2*3 || s.StalledRelocation() != "" {
			t.Errorf("two targets took %d steps in the pause; reported %q", steps, s.StalledRelocation())
		}
		if u, err := r.BucketUsage(ctx, "b"); err != nil || u.Objects != written.Load() {
			t.Errorf("usage %+v after %d PUTs: %v", u, written.Load(), err)
		}
		cancel()
		all.Wait()
	})
}

func TestLongKeysArePurgedInSeveralTransactions(t *testing.T) {
	if testing.Short() {
		t.Skip("writes thousands of rows")
	}
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	for n := range 1200 {
		r.Put(t, "b", strings.Repeat("k", 1000)+Numbered(n), "")
	}
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if n := len(bytes.Join(txn.Deletes, nil)); n > split.BatchBytes {
			t.Errorf("one transaction deletes %d bytes of keys", n)
		}
		return next()
	})
	r.Split(t, 0)
	r.Tidy(t)
}

func TestCountingResumes(t *testing.T) {
	integrationtest.Slow(t, "writes thousands of rows")
	synctest.Test(t, countingResumes)
}

func countingResumes(t *testing.T) {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	const objects = split.CountPages*split.CountRows + 100
	for n := range objects {
		r.Put(t, "b", Numbered(n), "")
	}
	j := r.AdvanceTo(t, "k", row.Relocation_COPYING)
	to := j.Partition(j.Targets[0])
	var counting row.Copy
	r.Meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if counting.Cursor != nil {
			return ErrLost
		}
		if isCopyStep(txn, j) && len(txn.Adds) > 0 {
			Want(t, row.Decode(txn.Puts[0].Key, txn.Puts[0].Value, &counting), nil)
		}
		return next()
	})
	if err := r.Relocate(r.Ctx, j.BucketID); !ashlar.Is(err, ashlar.Unavailable) || counting.Stage != row.Copy_COUNTING {
		t.Fatalf("the first step of counting left %v: %v", &counting, err)
	}
	r.Meta.OnCommit(nil)
	r.Meta.OnScan(func(req meta.ScanRequest) {
		if req.Limit == split.CountRows && bytes.Equal(req.Start, to.Header(row.KindObject)) {
			t.Error("the rows are counted from the first again")
		}
	})
	usage := func(when string) {
		if u, err := r.BucketUsage(r.Ctx, "b"); err != nil || u.Objects != objects {
			t.Errorf("%s: usage %+v, %v", when, u, err)
		}
	}
	Want(t, r.Relocate(r.Ctx, j.BucketID), nil)
	usage("after the move")

	// A recovery returns the target to that step.
	Want(t, r.Internals().DB.Commit(r.Ctx, to.Shard, &meta.Txn{
		Deletes: [][]byte{to.Guard(to.GuardID)}, Adds: []meta.Add{{Key: to.Counter(row.CountObjects), Delta: -100}},
	}), nil)
	r.SetCopy(t, to, &counting)
	_, err := store.MendBuckets(r.Ctx, r.Meta)
	Want(t, err, nil)
	usage("after a recovery")
}
