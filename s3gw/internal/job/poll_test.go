package job

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/metatest"
)

func TestIdleShardsArePolledInRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const intervals, held, failing, woken = 10, 0, 1, 2
		var turns [intervals * idleShardsMax]atomic.Int64
		turn := func(ctx context.Context, t *Turn) (err error) {
			turns[t.Shard].Add(1)
			switch t.Shard {
			case held:
				_, err = t.Hold(ctx)
			case failing:
				err = errTest
			}
			return err
		}
		w := newGateway(metatest.NewModel(), len(turns)).Worker(Job{Name: "test", Turn: turn, Every: time.Second, Eager: true, Rotate: true, Lease: testLease})
		run(t, w)
		pass(0)
		w.Wake(woken)
		pass(intervals * time.Second)
		for shard := range turns {
			want := max(2, map[int]int64{held: 1 + intervals, failing: 1 + intervals, woken: 2 + intervals}[shard])
			if n := turns[shard].Load(); n != want {
				t.Errorf("shard %d had %d turns, want %d", shard, n, want)
			}
		}
	})
}

func TestAFailingShardIsReportedDespiteRotation(t *testing.T) {
	for _, j := range []Job{
		{Every: time.Hour},
		{Every: time.Minute, Lease: 20 * time.Second, Backoff: ashlar.Backoff{Min: 3 * time.Minute, Max: 3 * time.Minute}},
	} {
		synctest.Test(t, func(t *testing.T) {
			j.Name, j.Rotate, j.Turn = "test", true, func(_ context.Context, t *Turn) error {
				if t.Shard == 0 {
					return errTest
				}
				return nil
			}
			g := newGateway(metatest.NewModel(), 10*idleShardsMax)
			run(t, g.Worker(j))
			pass(30 * j.Every)
			if name, _ := g.Failing(func(string) bool { return true }); name != j.Name {
				t.Errorf("a job that runs every %v is not reported after %d failures", j.Every, g.Failures(j.Name))
			}
		})
	}
}
