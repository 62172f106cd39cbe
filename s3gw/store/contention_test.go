package store

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestWritersOfOneKeyNeedFewRounds(t *testing.T) {
	const racers = 100
	r := newRig(t)
	r.put(t, "b", "k", "old")
	var commits atomic.Int64
	r.meta.OnCommit(func(_ context.Context, _ ashlar.ShardID, _ *meta.Txn, next func() error) error {
		commits.Add(1)
		time.Sleep(5 * time.Millisecond) // in which the others read the same row
		return next()
	})
	var wg sync.WaitGroup
	for i := range racers {
		wg.Go(func() {
			if _, err := r.PutObject(r.ctx, &PutRequest{Bucket: "b", Key: "k"}, body([]byte(numbered(i)))); err != nil {
				t.Errorf("put: %v", err)
			}
		})
	}
	wg.Wait()
	if got := commits.Load(); got > 5*racers {
		t.Errorf("%d writers have tried %d commits", racers, got)
	}
}
