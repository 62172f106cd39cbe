package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/s3gw/internal/events/changefeed"
)

type countedReads struct {
	meta.Store
	n atomic.Int64
}

func (c *countedReads) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	c.n.Add(1)
	return c.Store.Get(ctx, shard, key)
}

func (c *countedReads) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	c.n.Add(1)
	return c.Store.Scan(ctx, shard, req)
}

func TestIdleReadersShareOneScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := bareRig(t.Context())
		reads := &countedReads{Store: r.meta}
		other := New(reads, r.stripes, testMap, Options{Clock: r.clock.Now})
		var woken atomic.Int64
		for i := range 20 {
			name := fmt.Sprint("b", i)
			want(t, r.CreateBucket(r.ctx, "me", name, ""), nil)
			r.feed(t, name, testReader)
			r.put(t, name, "earlier", "x")
			f, err := other.OpenFeed(r.ctx, name)
			want(t, err, nil)
			for slot, head := range r.position(t, f) {
				sub, err := f.Subscription(r.ctx, testReader.Name, slot)
				want(t, err, nil)
				go func() { sub.Await(r.ctx, head, time.Hour); woken.Add(1) }()
			}
		}
		synctest.Wait()
		reads.n.Store(0)
		after := func(d time.Duration, what string, n int64) {
			time.Sleep(d)
			synctest.Wait()
			if got := woken.Swap(0); got != n {
				t.Errorf("%s woke %d readers, want %d", what, got, n)
			}
		}
		after(time.Minute, "a minute", 0)
		if n := reads.n.Load(); n > 60*testShards {
			t.Errorf("%d reads in a minute", n)
		}
		r.put(t, "b3", "k", "x")
		after(changefeed.IdleLook, "a write", 1)
		want(t, r.Subscribe(r.ctx, "b4", testReader, func(Access) ([]byte, error) { return []byte("new"), nil }), nil)
		after(changefeed.IdleLook, "a new setting", 4)
	})
}

func TestIdleFeedsHaveABoundedCost(t *testing.T) {
	t.Parallel()
	idleReads := func(perShard int) (n int64) {
		synctest.Test(t, func(t *testing.T) {
			r := bareRig(t.Context())
			for i := range perShard * testShards / 4 {
				name := fmt.Sprint("b", i)
				want(t, r.CreateBucket(r.ctx, "me", name, ""), nil)
				r.feed(t, name, testReader)
			}
			reads := &countedReads{Store: r.meta}
			go New(reads, r.stripes, testMap, Options{}).RunFeeds(r.ctx, nil)
			time.Sleep(time.Second)
			reads.n.Store(0)
			time.Sleep(70 * time.Second)
			n = reads.n.Load()
		})
		return n
	}
	integrationtest.Slow(t, "creates thousands of buckets")
	// Buckets land on random shards, and one just above job.WatchedMax trims almost nothing in its second turn.
	few, many := idleReads(920), idleReads(2000)
	t.Logf("%d reads with 920 feeds in a shard, %d with 2,000", few, many)
	if many > few*5/4 {
		t.Error("the cost grows with the number of feeds")
	}
}
