package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
)

// A gateway can pause for any time before any transaction of a split or move. Meanwhile another
// gateway finishes the work, and clients write. The late transaction must not change the bucket.
func TestLateStepOfASplitChangesNothing(t *testing.T) {
	for name, begin := range map[string]func(*rig) error{
		"split by hash":  func(r *rig) error { return r.SplitPartition(r.ctx, "b", 0) },
		"split by range": func(r *rig) error { return r.SplitPartitionByRange(r.ctx, "b", 0) },
		"move": func(r *rig) error {
			b, err := r.catalog.LookupFresh(r.ctx, "b")
			if err != nil {
				return err
			}
			return r.MovePartition(r.ctx, "b", 0, (b.PartitionOf("").Shard+1)%testShards)
		},
	} {
		t.Run(name, func(t *testing.T) {
			step := 0
			for held := true; held; step++ {
				held = false
				t.Run(fmt.Sprint(step), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) { held = holdSplit(t, begin, step) })
				})
			}
			if step < 5 && !t.Failed() {
				t.Errorf("a split has only %d transactions", step)
			}
		})
	}
}

// holdSplit delays a gateway's transactions, from the given one on, until a rival has finished.
// It reports whether the gateway made that many.
func holdSplit(t *testing.T, begin func(*rig) error, step int) bool {
	r := bareRig(t.Context())
	defer r.Close()
	want(t, r.CreateBucketWith(r.ctx, "me", "b", "", BucketOptions{Slots: 1}), nil)
	w, id := newWorkload(t, r, uint64(step)), r.bucketID(t)
	write := func(n int) {
		for range n {
			w.write(t)
		}
	}
	write(20)
	want(t, begin(r), nil)

	var made atomic.Int64
	held, ended := make(chan struct{}), make(chan error, 1)
	paused, resume := context.WithCancel(t.Context())
	defer resume()
	r.meta.onCommit(func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn, next func() error) error {
		if ctx.Value(moverKey{}) == nil {
			return next()
		}
		switch n := int(made.Add(1)) - 1; {
		case n < step:
			return next()
		case n == step:
			close(held)
		}
		<-paused.Done()
		// A transaction that was sent is applied although its sender's deadline has passed.
		return r.meta.Store.Commit(context.WithoutCancel(ctx), shard, txn)
	})
	go func() { ended <- r.mover().Relocate(context.WithValue(r.ctx, moverKey{}, true), id) }()
	select {
	case err := <-ended:
		want(t, err, nil)
		return false
	case <-held:
	}

	rival := r.mover()
	want(t, rival.Relocate(r.ctx, id), nil)
	write(20)
	resume()
	want(t, <-ended, nil)
	w.check(t)
	write(5)
	w.check(t)
	r.tidy(t)
	return true
}
