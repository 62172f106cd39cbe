package split_test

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
	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

// A gateway can pause for any time before any transaction of a split or move. Meanwhile another
// gateway finishes the work, and clients write. The late transaction must not change the bucket.
func TestLateStepOfASplitChangesNothing(t *testing.T) {
	for name, begin := range map[string]func(*Rig) error{
		"split by hash":  func(r *Rig) error { return r.SplitPartition(r.Ctx, "b", 0) },
		"split by range": func(r *Rig) error { return r.SplitPartitionByRange(r.Ctx, "b", 0) },
		"move":           beginMove(1),
	} {
		t.Run(name, func(t *testing.T) { holdEachStep(t, begin, (*Rig).FinishSplits) })
	}
}

// The slots of the late step may hold other partitions by then.
func TestLateStepOfASplitSparesLaterPartitions(t *testing.T) {
	finish, away, back := (*Rig).FinishSplits, beginMove(1), beginMove(Shards-1)
	for name, meanwhile := range map[string]func(*Rig) error{
		"the source is used again":   inTurn(finish, back, finish),
		"the source is being filled": inTurn(finish, back, advanceSplit, advanceSplit),
		"the target is used again":   inTurn(finish, back, finish, away, finish),
	} {
		t.Run(name, func(t *testing.T) { holdEachStep(t, away, meanwhile) })
	}
}

func TestLateStepOfACancelledSplitChangesNothing(t *testing.T) {
	cancel := func(r *Rig) error {
		if err := r.Mover().CancelRelocation(r.Ctx, "b"); !ashlar.Is(err, ashlar.Denied) {
			return err
		}
		return nil // the switch has begun
	}
	finish, away := (*Rig).FinishSplits, beginMove(1)
	for name, c := range map[string]struct{ begin, meanwhile func(*Rig) error }{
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
func beginMove(by ashlar.ShardID) func(*Rig) error {
	return func(r *Rig) error {
		b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
		if err != nil {
			return err
		}
		return r.MovePartition(r.Ctx, "b", 0, (b.PartitionOf("").Shard+by)%Shards)
	}
}

// advanceSplit does one phase.
func advanceSplit(r *Rig) error {
	b, err := r.Internals().Catalog.LookupFresh(r.Ctx, "b")
	if err == nil {
		_, err = r.Mover().Internals().Splits.Advance(r.Ctx, row.RelocationKey(b.ID), false)
	}
	return err
}

func inTurn(steps ...func(*Rig) error) func(*Rig) error {
	return func(r *Rig) error {
		for _, step := range steps {
			if err := step(r); err != nil {
				return err
			}
		}
		return nil
	}
}

func holdEachStep(t *testing.T, begin, meanwhile func(*Rig) error) {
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
func holdSplit(t *testing.T, begin, meanwhile func(*Rig) error, step int) bool {
	r := BareRig(t.Context())
	defer r.Close()
	Want(t, r.CreateBucketWith(r.Ctx, "me", "b", "", store.BucketOptions{Slots: 1}), nil)
	w, id := newWorkload(t, r, uint64(step)), r.BucketID(t)
	write := func(n int) {
		for range n {
			w.write(t)
		}
	}
	write(20)
	Want(t, begin(r), nil)

	var made atomic.Int64
	held, ended := make(chan struct{}), make(chan error, 1)
	paused, resume := context.WithCancel(t.Context())
	defer resume()
	r.Meta.OnCommit(func(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn, next func() error) error {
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
		return r.Meta.Store.Commit(context.WithoutCancel(ctx), shard, txn)
	})
	go func() { ended <- r.Mover().Relocate(context.WithValue(r.Ctx, moverKey{}, true), id) }()
	select {
	case err := <-ended:
		Want(t, err, nil)
		return false
	case <-held:
	}

	Want(t, meanwhile(r), nil)
	write(20)
	resume()
	Want(t, <-ended, nil)
	w.check(t)
	Want(t, r.FinishSplits(), nil)
	write(5)
	w.check(t)
	r.Tidy(t)
	return true
}
