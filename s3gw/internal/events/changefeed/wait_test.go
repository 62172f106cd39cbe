package changefeed_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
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
		r := BareRig(t.Context())
		reads := &countedReads{Store: r.Meta}
		other := store.New(reads, r.Stripes, ClusterMap, store.Options{Clock: r.Clock.Now})
		var woken atomic.Int64
		for i := range 20 {
			name := fmt.Sprint("b", i)
			Want(t, r.CreateBucket(r.Ctx, "me", name, ""), nil)
			r.Feed(t, name, FeedReader)
			r.Put(t, name, "earlier", "x")
			f, err := other.OpenFeed(r.Ctx, name)
			Want(t, err, nil)
			for slot, head := range r.Position(t, f) {
				sub, err := f.Subscription(r.Ctx, FeedReader.Name, slot)
				Want(t, err, nil)
				go func() { sub.Await(r.Ctx, head, time.Hour); woken.Add(1) }()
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
		if n := reads.n.Load(); n > 60*Shards {
			t.Errorf("%d reads in a minute", n)
		}
		r.Put(t, "b3", "k", "x")
		after(changefeed.IdleLook, "a write", 1)
		Want(t, r.Subscribe(r.Ctx, "b4", FeedReader, func(store.Access) ([]byte, error) { return []byte("new"), nil }), nil)
		after(changefeed.IdleLook, "a new setting", 4)
	})
}

func TestIdleFeedsHaveABoundedCost(t *testing.T) {
	t.Parallel()
	idleReads := func(perShard int) (n int64) {
		synctest.Test(t, func(t *testing.T) {
			r := BareRig(t.Context())
			for i := range perShard * Shards / 4 {
				name := fmt.Sprint("b", i)
				Want(t, r.CreateBucket(r.Ctx, "me", name, ""), nil)
				r.Feed(t, name, FeedReader)
			}
			reads := &countedReads{Store: r.Meta}
			go store.New(reads, r.Stripes, ClusterMap, store.Options{}).RunFeeds(r.Ctx, nil)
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
