package store

// Merges beside commands and requests, and beside what earlier partitions have left.

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/store/row"
)

// beforeEachCall repeats run on forks, and lets another gateway do meanwhile before one more of its calls each time.
func (s *scene) beforeEachCall(run, meanwhile step, check func(f *scene, result error) error) {
	s.t.Helper()
	for n := int64(1); ; n++ {
		var calls atomic.Int64
		f := s.fork()
		f.calls.before = func(call) error {
			if calls.Add(1) == n {
				if err := meanwhile(f.other()); err != nil {
					s.t.Errorf("before call %d: %v", n, err)
				}
			}
			return nil
		}
		result := run(f)
		synctest.Wait()
		if f.calls.before = nil; calls.Load() < n {
			return
		}
		if err := check(f, result); err != nil {
			s.t.Fatalf("before call %d: %v", n, err)
		}
	}
}

// mergeIfPossible does nothing while a split runs.
func mergeIfPossible(s *scene) error {
	if begun, err := s.Spread(s.ctx, noSplits); begun == 0 {
		return err
	}
	return finishMove(s)
}

// Partition 2 has "m". After the merge, that number is of the range of "z".
func TestCommandThatAMergeOvertakesLeavesOtherRangesAlone(t *testing.T) {
	t.Parallel()
	splitByRange := func(number int) step {
		return func(s *scene) error { return s.SplitPartitionByRange(s.ctx, "b", number) }
	}
	for name, command := range map[string]step{
		"by hash":  func(s *scene) error { return s.SplitPartition(s.ctx, "b", 2) },
		"by range": splitByRange(2),
		"move":     moveNumber(2, 1),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newScene(t, 1, putKey("a"), putKey("k"), splitRange, finishMove, putKey("m"), splitByRange(1), finishMove,
				putKey("z"), splitByRange(2), finishMove, movePartition(2, 0), movePartition(3, 0), putKey("mm"), putKey("zz"), dropKey("k"))
			other, rejected := s.bucket().PartitionOf("z").Place, 0
			var hasRead atomic.Bool
			run := func(s *scene) error {
				hasRead.Store(false)
				s.calls.onRow = func(r *meta.Row) { hasRead.CompareAndSwap(false, r.Key[0] == row.KindBucket) }
				return command(s)
			}
			mergeOnceItHasRead := func(s *scene) error {
				if !hasRead.Load() {
					return nil
				}
				return mergeIfPossible(s)
			}
			s.beforeEachCall(run, mergeOnceItHasRead, func(f *scene, result error) error {
				if ashlar.Is(result, ashlar.Denied) && strings.Contains(result.Error(), "renumbered") {
					rejected++
				} else if result != nil {
					return result
				}
				if f.do(finishMove); f.bucket().PartitionOf("z").Place != other {
					return fmt.Errorf("%s has changed another range", name)
				}
				return nil
			})
			if rejected == 0 {
				t.Errorf("%s was never overtaken", name)
			}
		})
	}
}

// A request that visits all partitions must not skip the one whose number a merge lowers.
func TestChangesOfABucketReachAllPartitionsBesideAMerge(t *testing.T) {
	t.Parallel()
	deleteBucket := func(s *scene) error {
		if err := s.DeleteBucket(s.ctx, "b"); !errors.Is(err, ErrBucketNotEmpty) {
			return fmt.Errorf("the deletion of a bucket with an object: %w", err)
		}
		return nil
	}
	isVersioned := func(s *scene) error {
		s.do(putKey("m"), putKey("m"), putKey("z"))
		page, err := s.ListVersions(s.ctx, VersionsRequest{Bucket: "b", Max: ListMax})
		if err == nil && len(page.Objects) != 4 {
			err = fmt.Errorf("%d versions", len(page.Objects))
		}
		return err
	}
	for name, c := range map[string]struct{ run, after step }{
		"deletion":   {deleteBucket, then(hasKeys("z"), putKey("a"), putKey("m"), putKey("zz"))},
		"versioning": {enableVersions, isVersioned},
		"quota":      {setQuota(Quota{Objects: 3}), fillsQuota(2)},
		"listing":    {hasKeys("z"), then()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, emptyMiddle, dropKey("a"), beginMerge)
				check := func(f *scene, result error) error {
					return errors.Join(result, then(finishMove, elsewhere(c.after))(f))
				}
				s.beforeEachCall(c.run, finishMove, check)
				s.beforeEachCall(finishMove, c.run, check)
			})
		})
	}
}

func TestMergeEndsIfItsBucketIsDeletedAtAnyStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, dropKey("a"), dropKey("z"), beginMerge)
		deleteBucket := func(s *scene) error { return s.DeleteBucket(s.ctx, "b") }
		s.beforeEachCall(finishMove, deleteBucket, func(f *scene, _ error) error {
			f.do(finishMove)
			if left := f.census(t); left[row.KindRelocation]+left[row.KindRedo]+left[row.KindOpen]+left[row.KindBucket] > 0 {
				return fmt.Errorf("rows are left: %v", left)
			}
			return nil
		})
	})
}

// An unfinished merge blocks the splits of its bucket. So it must be reported, and end when the shard is back.
func TestMergeThatAShardHoldsUpIsReportedAndEnds(t *testing.T) {
	t.Parallel()
	for phase := row.Relocation_PREPARING; phase <= row.Relocation_CLEANING; phase++ {
		for _, shard := range []ashlar.ShardID{1, 2} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1, emptyMiddle, beginMerge, reachPhase(phase))
				var back atomic.Bool
				s.calls.before = func(c call) error {
					if c.on == shard && !back.Load() {
						return errLost
					}
					return nil
				}
				ctx, cancel := context.WithCancel(s.ctx)
				defer cancel()
				go s.RunPartitions(ctx, 0)
				time.Sleep(3 * time.Minute)
				if needed := shard == 1 || phase != row.Relocation_CLEANING; (s.StalledRelocation() != "") != needed {
					t.Errorf("without shard %d in %v, the report is %q", shard, phase, s.StalledRelocation())
				}
				back.Store(true)
				time.Sleep(10 * time.Second)
				if s.do(hasPartitions(2), hasKeys("a", "z"), moveNumber(0, 1)); s.StalledRelocation() != "" {
					t.Errorf("after %v, the report is still %q", phase, s.StalledRelocation())
				}
			})
		}
	}
}

// The writer names its partition by a view from before the merge.
func TestQuotaGoesToTheNeedyPartitionAfterAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, setQuota(Quota{Objects: 3}))
		needy := s.bucket().PartitionOf("z")
		s.do(mergeOne)
		enough, err := s.quotas.Distribute(s.ctx, s.bucket(), needy, quotas.Amount{Objects: 1})
		want(t, err, nil)
		l, _, _, err := s.quotas.ReadHolding(s.ctx, s.bucket().PartitionOf("z"))
		if !enough || err != nil || l.Objects != 2 {
			t.Errorf("the limits are %+v: %t, %v", l, enough, err)
		}
	})
}

// leaveCopies writes what so many earlier partitions in the slot of "z" leave, under guards from first on.
func leaveCopies(first uint64, count int) step {
	return func(s *scene) error {
		closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED})
		want(s.t, err, nil)
		pt, txn := s.bucket().PartitionOf("z"), &meta.Txn{}
		for n := range uint64(count) {
			txn.Puts = append(txn.Puts, meta.Put{Key: pt.Copy(first + n), Value: closed})
		}
		return s.db.Commit(s.ctx, pt.Shard, txn)
	}
}

// Workers would take the rows of a running copy for leftovers, or work on them.
func TestCopyIsFoundBehindThoseOfManyEarlierPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, threeRanges)
		for first := 100; first < 100+meta.ScanRowsMax; first += 1000 {
			s.do(leaveCopies(uint64(first), 1000))
		}
		pt := s.bucket().PartitionOf("z")
		running, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_FOLLOWING})
		want(t, err, nil)
		want(t, s.db.Commit(s.ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{{Key: pt.Copy(1 << 20), Value: running}}}), nil)
		_, _, err = s.catalog.RulesAt(s.ctx, pt.Shard, pt.Slot)
		want(t, err, catalog.ErrFilling)
	})
}

// A directory that went back in time has forgotten a guard, and a recovery looks only at the highest copy.
func TestSuccessorGetsAGuardAboveAllItsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, emptyMiddle, leaveCopies(1000, 1), mergeOne)
		if guard := s.bucket().PartitionOf("z").GuardID; guard <= 1000 {
			t.Errorf("its guard is %d", guard)
		}
	})
}

// A recovery can leave an outdated version of the source's keys in the successor's slot.
func TestMergeBringsNoDeletedObjectBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, 1, threeRanges)
		source, successor := s.bucket().PartitionOf("k"), s.bucket().PartitionOf("z")
		old, err := s.db.Get(s.ctx, source.Shard, source.Object("k"))
		want(t, err, nil)
		want(t, s.db.Commit(s.ctx, successor.Shard, &meta.Txn{Puts: []meta.Put{{Key: successor.Object("k"), Value: old.Value}}}), nil)
		s.do(dropKey("k"), beginsMerges(0))
	})
}
