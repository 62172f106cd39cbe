package split_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// mergeIfPossible does nothing while a split runs.
func mergeIfPossible(s *Scene) error {
	if begun, err := s.Spread(s.Ctx, NoSplits); begun == 0 {
		return err
	}
	return FinishMove(s)
}

// Partition 2 has "m". After the merge, that number is of the range of "z".
func TestCommandThatAMergeOvertakesLeavesOtherRangesAlone(t *testing.T) {
	t.Parallel()
	splitByRange := func(number int) Step {
		return func(s *Scene) error { return s.SplitPartitionByRange(s.Ctx, "b", number) }
	}
	for name, command := range map[string]Step{
		"by hash":  func(s *Scene) error { return s.SplitPartition(s.Ctx, "b", 2) },
		"by range": splitByRange(2),
		"move":     moveNumber(2, 1),
	} {
		synctest.Test(t, func(t *testing.T) {
			s := NewScene(t, 1, PutKey("a"), PutKey("k"), SplitRange, FinishMove, PutKey("m"), splitByRange(1), FinishMove,
				PutKey("z"), splitByRange(2), FinishMove, MovePartition(2, 0), MovePartition(3, 0), PutKey("mm"), PutKey("zz"), DropKey("k"))
			other, rejected := s.Bucket().PartitionOf("z").Place, 0
			var hasRead atomic.Bool
			run := func(s *Scene) error {
				hasRead.Store(false)
				s.Calls.OnRow = func(r *meta.Row) { hasRead.CompareAndSwap(false, r.Key[0] == row.KindBucket) }
				return command(s)
			}
			mergeOnceItHasRead := func(s *Scene) error {
				if !hasRead.Load() {
					return nil
				}
				return mergeIfPossible(s)
			}
			s.BeforeEachCall(run, mergeOnceItHasRead, func(f *Scene, result error) error {
				if ashlar.Is(result, ashlar.Denied) && strings.Contains(result.Error(), "renumbered") {
					rejected++
				} else if result != nil {
					return result
				}
				f.Do(FinishMove)
				if f.Bucket().PartitionOf("z").Place != other {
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
	deleteBucket := func(s *Scene) error {
		if err := s.DeleteBucket(s.Ctx, "b"); !errors.Is(err, store.ErrBucketNotEmpty) {
			return fmt.Errorf("the deletion of a bucket with an object: %w", err)
		}
		return nil
	}
	isVersioned := func(s *Scene) error {
		s.Do(PutKey("m"), PutKey("m"), PutKey("z"))
		page, err := s.ListVersions(s.Ctx, store.VersionsRequest{Bucket: "b", Max: store.ListMax})
		if err == nil && len(page.Objects) != 4 {
			err = fmt.Errorf("%d versions", len(page.Objects))
		}
		return err
	}
	for name, c := range map[string]struct{ run, after Step }{
		"deletion":   {deleteBucket, Then(hasKeys("z"), PutKey("a"), PutKey("m"), PutKey("zz"))},
		"versioning": {EnableVersions, isVersioned},
		"quota":      {SetQuota(store.Quota{Objects: 3}), fillsQuota(2)},
		"listing":    {hasKeys("z"), Then()},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1, emptyMiddle, DropKey("a"), beginMerge)
				check := func(f *Scene, result error) error {
					return errors.Join(result, Then(FinishMove, Elsewhere(c.after))(f))
				}
				s.BeforeEachCall(c.run, FinishMove, check)
				s.BeforeEachCall(FinishMove, c.run, check)
			})
		})
	}
}

func TestMergeEndsIfItsBucketIsDeletedAtAnyStep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, DropKey("a"), DropKey("z"), beginMerge)
		deleteBucket := func(s *Scene) error { return s.DeleteBucket(s.Ctx, "b") }
		s.BeforeEachCall(FinishMove, deleteBucket, func(f *Scene, _ error) error {
			f.Do(FinishMove)
			if left := f.Census(t); left[row.KindRelocation]+left[row.KindRedo]+left[row.KindOpen]+left[row.KindBucket] > 0 {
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
				s := NewScene(t, 1, emptyMiddle, beginMerge, ReachPhase(phase))
				var back atomic.Bool
				s.Calls.Before = func(c Call) error {
					if c.On == shard && !back.Load() {
						return ErrLost
					}
					return nil
				}
				ctx, cancel := context.WithCancel(s.Ctx)
				defer cancel()
				go s.RunPartitions(ctx, 0)
				time.Sleep(3 * time.Minute)
				if needed := shard == 1 || phase != row.Relocation_CLEANING; (s.StalledRelocation() != "") != needed {
					t.Errorf("without shard %d in %v, the report is %q", shard, phase, s.StalledRelocation())
				}
				back.Store(true)
				time.Sleep(10 * time.Second)
				s.Do(hasPartitions(2), hasKeys("a", "z"), moveNumber(0, 1))
				if s.StalledRelocation() != "" {
					t.Errorf("after %v, the report is still %q", phase, s.StalledRelocation())
				}
			})
		}
	}
}

// The writer names its partition by a view from before the merge.
func TestQuotaGoesToTheNeedyPartitionAfterAMerge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, SetQuota(store.Quota{Objects: 3}))
		needy := s.Bucket().PartitionOf("z")
		s.Do(mergeOne)
		enough, err := s.Internals().Quotas.Distribute(s.Ctx, s.Bucket(), needy, quotas.Amount{Objects: 1})
		Want(t, err, nil)
		l, _, _, err := s.Internals().Quotas.ReadHolding(s.Ctx, s.Bucket().PartitionOf("z"))
		if !enough || err != nil || l.Objects != 2 {
			t.Errorf("the limits are %+v: %t, %v", l, enough, err)
		}
	})
}

// leaveCopies writes what so many earlier partitions in the slot of "z" leave, under guards from first on.
func leaveCopies(first uint64, count int) Step {
	return func(s *Scene) error {
		closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED})
		Want(s.T, err, nil)
		pt, txn := s.Bucket().PartitionOf("z"), &meta.Txn{}
		for n := range uint64(count) {
			txn.Puts = append(txn.Puts, meta.Put{Key: pt.Copy(first + n), Value: closed})
		}
		return s.Internals().DB.Commit(s.Ctx, pt.Shard, txn)
	}
}

// Workers would take the rows of a running copy for leftovers, or work on them.
func TestCopyIsFoundBehindThoseOfManyEarlierPartitions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, ThreeRanges)
		for first := 100; first < 100+meta.ScanRowsMax; first += 1000 {
			s.Do(leaveCopies(uint64(first), 1000))
		}
		pt := s.Bucket().PartitionOf("z")
		running, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_FOLLOWING})
		Want(t, err, nil)
		Want(t, s.Internals().DB.Commit(s.Ctx, pt.Shard, &meta.Txn{Puts: []meta.Put{{Key: pt.Copy(1 << 20), Value: running}}}), nil)
		_, _, err = s.Internals().Catalog.RulesAt(s.Ctx, pt.Shard, pt.Slot)
		Want(t, err, catalog.ErrFilling)
	})
}

// A directory that went back in time has forgotten a guard, and a recovery looks only at the highest copy.
func TestSuccessorGetsAGuardAboveAllItsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, emptyMiddle, leaveCopies(1000, 1), mergeOne)
		if guard := s.Bucket().PartitionOf("z").GuardID; guard <= 1000 {
			t.Errorf("its guard is %d", guard)
		}
	})
}

// A recovery can leave an outdated version of the source's keys in the successor's slot.
func TestMergeBringsNoDeletedObjectBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1, ThreeRanges)
		source, successor := s.Bucket().PartitionOf("k"), s.Bucket().PartitionOf("z")
		old, err := s.Internals().DB.Get(s.Ctx, source.Shard, source.Object("k"))
		Want(t, err, nil)
		Want(t, s.Internals().DB.Commit(s.Ctx, successor.Shard, &meta.Txn{Puts: []meta.Put{{Key: successor.Object("k"), Value: old.Value}}}), nil)
		s.Do(DropKey("k"), beginsMerges(0))
	})
}
