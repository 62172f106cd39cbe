package store

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/internal/integrationtest"
	"ashlar/internal/race/racetest"
	"ashlar/s3gw/store/row"
)

// A gateway can pause for any time before any transaction of a split or move. Meanwhile another
// gateway finishes the work, and clients write. The late transaction must not change the bucket.
func TestLateStepOfASplitChangesNothing(t *testing.T) {
	for name, begin := range map[string]func(*rig) error{
		"split by hash":  func(r *rig) error { return r.SplitPartition(r.ctx, "b", 0) },
		"split by range": func(r *rig) error { return r.SplitPartitionByRange(r.ctx, "b", 0) },
		"move":           beginMove(1),
	} {
		t.Run(name, func(t *testing.T) { holdEachStep(t, begin, (*rig).finishSplits) })
	}
}

// The slots of the late step may hold other partitions by then.
func TestLateStepOfASplitSparesLaterPartitions(t *testing.T) {
	finish, away, back := (*rig).finishSplits, beginMove(1), beginMove(testShards-1)
	for name, meanwhile := range map[string]func(*rig) error{
		"the source is used again":   inTurn(finish, back, finish),
		"the source is being filled": inTurn(finish, back, advanceSplit, advanceSplit),
		"the target is used again":   inTurn(finish, back, finish, away, finish),
	} {
		t.Run(name, func(t *testing.T) { holdEachStep(t, away, meanwhile) })
	}
}

func TestLateStepOfACancelledSplitChangesNothing(t *testing.T) {
	cancel := func(r *rig) error {
		if err := r.mover().CancelRelocation(r.ctx, "b"); !ashlar.Is(err, ashlar.Denied) {
			return err
		}
		return nil // the switch has begun
	}
	finish, away := (*rig).finishSplits, beginMove(1)
	for name, c := range map[string]struct{ begin, meanwhile func(*rig) error }{
		"cancelled":                {away, inTurn(cancel, finish)},
		"cancelled and repeated":   {away, inTurn(cancel, finish, away, finish)},
		"the cancellation is late": {inTurn(away, advanceSplit, cancel), inTurn(finish, away, finish)},
	} {
		t.Run(name, func(t *testing.T) { holdEachStep(t, c.begin, c.meanwhile) })
	}
}

// Clients need no other gateway while one is stuck: a request completes the switch that it waits for.
func TestClientsWriteWhileASplitIsStuck(t *testing.T) {
	holdEachStep(t, beginMove(1), inTurn())
}

// beginMove begins to move the only partition by so many shards.
func beginMove(by ashlar.ShardID) func(*rig) error {
	return func(r *rig) error {
		b, err := r.catalog.LookupFresh(r.ctx, "b")
		if err != nil {
			return err
		}
		return r.MovePartition(r.ctx, "b", 0, (b.PartitionOf("").Shard+by)%testShards)
	}
}

// advanceSplit does one phase.
func advanceSplit(r *rig) error {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	if err == nil {
		_, err = r.mover().splits.Advance(r.ctx, row.RelocationKey(b.ID), false)
	}
	return err
}

func (r *rig) finishSplits() error {
	b, err := r.catalog.LookupFresh(r.ctx, "b")
	if err != nil {
		return err
	}
	return r.mover().Relocate(r.ctx, b.ID)
}

func inTurn(steps ...func(*rig) error) func(*rig) error {
	return func(r *rig) error {
		for _, step := range steps {
			if err := step(r); err != nil {
				return err
			}
		}
		return nil
	}
}

func holdEachStep(t *testing.T, begin, meanwhile func(*rig) error) {
	step, stride := 0, racetest.Scaled(integrationtest.Scaled(t, 1, 5), 9)
	for held := true; held; step += stride {
		held = false
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { held = holdSplit(t, begin, meanwhile, step) })
		})
	}
	if step < 5 && !t.Failed() {
		t.Errorf("a split has only %d transactions", step)
	}
}

// holdSplit delays a gateway's transactions, from the given one on, until meanwhile has returned and
// clients have written. It reports whether the gateway made that many.
func holdSplit(t *testing.T, begin, meanwhile func(*rig) error, step int) bool {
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

	want(t, meanwhile(r), nil)
	write(20)
	resume()
	want(t, <-ended, nil)
	w.check(t)
	want(t, r.finishSplits(), nil)
	write(5)
	w.check(t)
	r.tidy(t)
	return true
}
