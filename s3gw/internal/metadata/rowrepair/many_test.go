package rowrepair_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

var repairsOfAllBuckets = map[string]func(*Scene) ([]string, error){
	"buckets": func(s *Scene) ([]string, error) { return store.MendBuckets(s.Ctx, s.Calls) },
	"splits": func(s *Scene) ([]string, error) {
		names, _, err := s.RepairAfter(damagedShards)
		return names, err
	},
}

func TestBucketsAreRepairedSideBySide(t *testing.T) {
	const atOnce = 64
	for name, repair := range repairsOfAllBuckets {
		for _, buckets := range []int{atOnce / 2, 3 * atOnce} {
			synctest.Test(t, func(t *testing.T) {
				s := NewScene(t, 1)
				closed := s.AddClosedBuckets(buckets)
				var calls, running atomic.Int64
				s.Calls.Before = func(Call) error {
					calls.Add(1)
					if running.Add(1) > atOnce+1 { // one reads the directory
						t.Errorf("%s: too many calls at once", name)
					}
					time.Sleep(time.Millisecond)
					running.Add(-1)
					return nil
				}
				began := time.Now()
				names, err := repair(s)
				if err != nil || !slices.Equal(names, closed) {
					t.Errorf("%s: %d of %d buckets are repaired: %v", name, len(names), buckets, err)
				}
				if inARow := time.Since(began).Milliseconds(); inARow > calls.Load()/(atOnce/4) {
					t.Errorf("%s: %d of %d calls wait for each other", name, inARow, calls.Load())
				}
			})
		}
	}
}

// A repetition does not find a repaired bucket again, so the run that fails must name all of its own.
func TestAFailedRepairNamesEachBucketThatItHasChanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewScene(t, 1)
		closed := s.AddClosedBuckets(200)
		var commits atomic.Int64
		s.Calls.Before = func(c Call) error {
			if c.Verb == "commit" && commits.Add(1) == 10 {
				return ErrInjected
			}
			time.Sleep(time.Millisecond)
			return nil
		}
		first, err := store.MendBuckets(s.Ctx, s.Calls)
		Want(t, err, ErrInjected)
		if len(first) > len(closed)/2 || len(first) != int(commits.Load())-1 {
			t.Errorf("%d buckets are named after %d commits, of which the tenth has failed", len(first), commits.Load())
		}
		second, err := store.MendBuckets(s.Ctx, s.Calls)
		if all := slices.Sorted(slices.Values(slices.Concat(first, second))); err != nil || !slices.Equal(all, closed) {
			t.Errorf("two runs name %d of %d buckets: %v", len(all), len(closed), err)
		}
	})
}

// The page of records is older than the repair of its last bucket.
func TestARepairSparesABucketThatChangesWhileItWaits(t *testing.T) {
	recreate := func(s *Scene) error { return s.CreateBucketWith(s.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}) }
	for name, change := range map[string]Step{"deleted": DeleteBucket, "created again": Then(DeleteBucket, recreate), "moved": MoveAway} {
		for kind, repair := range repairsOfAllBuckets {
			synctest.Test(t, func(t *testing.T) {
				s, changed := NewScene(t, 1), false
				old := s.Bucket().Partition(0)
				s.Calls.Before = func(c Call) error {
					if changed || c.Key[0] == row.KindBucket {
						return nil
					}
					changed = true
					return Elsewhere(change)(s)
				}
				names, err := repair(s)
				if marker, _ := s.Internals().DB.Get(s.Ctx, old.Shard, old.Header(row.KindOpen)); err != nil || len(names) > 0 || marker != nil || !changed {
					t.Errorf("%s, %s: %q are repaired, the former partition is open: %t, %v", kind, name, names, marker != nil, err)
				}
			})
		}
	}
}
