package split

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

func TestDrainLimitsOneBucketInEachShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w Writers
		draining, other := ashlar.BucketID{1}, ashlar.BucketID{2}
		w.Delay(t.Context(), Source{Bucket: draining}, func(context.Context) (Pace, error) { return Pace{Drain: true}, nil })
		enter := func(bucket ashlar.BucketID, shard ashlar.ShardID, wait time.Duration) (leave func()) {
			t.Helper()
			began := time.Now()
			leave = w.Enter(t.Context(), bucket, shard)
			if time.Since(began) != wait {
				t.Fatalf("waited %v, want %v", time.Since(began), wait)
			}
			return leave
		}
		time.AfterFunc(time.Millisecond, enter(draining, 0, 0))
		for range drainWrites - 1 {
			enter(draining, 0, 0)
		}
		enter(other, 0, 0)
		enter(draining, 1, 0)
		enter(draining, 0, time.Millisecond)
		enter(draining, 0, drainFor) // the shard hangs
		enter(draining, 0, 0)        // the drain has expired
	})
}

func TestFenceWaitsForTheDrainButNotForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var throttle Throttle
		slow := Step{Written: 10, Capacity: 1000, Took: 2 * quickStep, CaughtUp: true}
		if throttle.Observe(slow) || throttle.Pace != (Pace{Drain: true}) {
			t.Fatalf("after a slow step: %+v", throttle.Pace)
		}
		time.Sleep(drainFor)
		if !throttle.Observe(slow) {
			t.Error("slow disks keep the split from its switch")
		}
	})
}
