package store

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// addClosedBuckets adds buckets whose only partition has lost its marker, and returns their names in order.
func (s *scene) addClosedBuckets(n int) (names []string) {
	for i := range n {
		name := fmt.Sprintf("closed-%04d", i)
		want(s.t, s.CreateBucketWith(s.ctx, "me", name, "", BucketOptions{Slots: 1}), nil)
		b, err := s.catalog.Read(s.ctx, name)
		want(s.t, err, nil)
		pt := b.Partition(0)
		want(s.t, s.db.Commit(s.ctx, pt.Shard, &meta.Txn{Deletes: [][]byte{pt.Header(row.KindOpen)}}), nil)
		names = append(names, name)
	}
	return names
}

var repairsOfAllBuckets = map[string]func(*scene) ([]string, error){
	"buckets": func(s *scene) ([]string, error) { return MendBuckets(s.ctx, s.calls) },
	"splits": func(s *scene) ([]string, error) {
		names, _, err := s.repairAfter(damagedShards)
		return names, err
	},
}

func TestBucketsAreRepairedSideBySide(t *testing.T) {
	const atOnce = 64
	for name, repair := range repairsOfAllBuckets {
		for _, buckets := range []int{atOnce / 2, 3 * atOnce} {
			synctest.Test(t, func(t *testing.T) {
				s := newScene(t, 1)
				closed := s.addClosedBuckets(buckets)
				var calls, running atomic.Int64
				s.calls.before = func(call) error {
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
		s := newScene(t, 1)
		closed := s.addClosedBuckets(200)
		var commits atomic.Int64
		s.calls.before = func(c call) error {
			if c.verb == "commit" && commits.Add(1) == 10 {
				return errInjected
			}
			time.Sleep(time.Millisecond)
			return nil
		}
		first, err := MendBuckets(s.ctx, s.calls)
		if want(t, err, errInjected); len(first) > len(closed)/2 || len(first) != int(commits.Load())-1 {
			t.Errorf("%d buckets are named after %d commits, of which the tenth has failed", len(first), commits.Load())
		}
		second, err := MendBuckets(s.ctx, s.calls)
		if all := slices.Sorted(slices.Values(slices.Concat(first, second))); err != nil || !slices.Equal(all, closed) {
			t.Errorf("two runs name %d of %d buckets: %v", len(all), len(closed), err)
		}
	})
}

// The page of records is older than the repair of its last bucket.
func TestARepairSparesABucketThatChangesWhileItWaits(t *testing.T) {
	recreate := func(s *scene) error { return s.CreateBucketWith(s.ctx, "me", "b", "", BucketOptions{Slots: 1}) }
	for name, change := range map[string]step{"deleted": deleteBucket, "created again": then(deleteBucket, recreate), "moved": moveAway} {
		for kind, repair := range repairsOfAllBuckets {
			synctest.Test(t, func(t *testing.T) {
				s, changed := newScene(t, 1), false
				old := s.bucket().Partition(0)
				s.calls.before = func(c call) error {
					if changed || c.key[0] == row.KindBucket {
						return nil
					}
					changed = true
					return elsewhere(change)(s)
				}
				names, err := repair(s)
				if marker, _ := s.db.Get(s.ctx, old.Shard, old.Header(row.KindOpen)); err != nil || len(names) > 0 || marker != nil || !changed {
					t.Errorf("%s, %s: %q are repaired, the former partition is open: %t, %v", kind, name, names, marker != nil, err)
				}
			})
		}
	}
}
