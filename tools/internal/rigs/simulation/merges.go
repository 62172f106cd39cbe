package simulation

// Some buckets begin with empty ranges, which events merge.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store"
	"ashlar/s3gw/store/row"
)

const (
	// mergeStream is the random stream that nothing else draws from.
	mergeStream = 0x6d65726765
	// noSplits is a size at which no partition splits or moves.
	noSplits = 1 << 40
)

// seedsWithoutMerges are fixed seeds whose histories reach a rare path.
var seedsWithoutMerges = []uint64{125, 132, 133, 134, 174, 296, 1361, 2438}

// addMerges gives a fifth of the later seeds empty ranges. A merge begins just before many of their events.
func addMerges(s *Scenario) {
	r := rand.New(rand.NewPCG(s.Seed, mergeStream))
	if s.Seed <= olderSeeds || slices.Contains(seedsWithoutMerges, s.Seed) || r.IntN(5) > 0 {
		return
	}
	s.Shape.EmptyRanges = true
	var events []Event
	for i, e := range s.Events {
		merge := Event{Kind: "merge-partition", After: e.After, Count: 1, Pick: r.Uint64()}
		switch isCause := i+1 < len(s.Events) && s.Events[i+1].At == splitStep; {
		case isCause && r.IntN(2) == 0:
			e = merge
		case e.At != "" || i > 0 && r.IntN(2) == 0:
		case (slices.Contains(aimable, e.Kind) || slices.Contains(aimedOften, e.Kind)) && r.IntN(4) > 0:
			events, e.At = append(events, merge), splitStep
		default:
			events, e.After = append(events, merge), randomSpan(r)%(20*s.Shape.DiskDelay+20*s.Shape.NetDelay)
		}
		events = append(events, e)
	}
	s.Events = events
}

// createEmptyRanges creates the bucket, and divides it into eight ranges. The clients' keys reach only the first ones.
// It can be repeated after an error.
func (w *world) createEmptyRanges() error {
	if m := w.gateways[0].Jobs().Map(); m == nil || !m.PartitionsMove {
		return errors.New("partitions cannot move yet")
	}
	err := w.s3.CreateBucketWith(w.ctx, account, bucket, "", store.BucketOptions{Slots: 1})
	if ashlar.Is(err, ashlar.Exists) {
		err = nil
	}
	keys := []string{"k", "k3", "k6", "m1", "m2", "m3", "m4", "m5"}
	for i := 0; i < len(keys) && err == nil; i++ {
		_, err = w.s3.PutObject(w.ctx, &store.PutRequest{Bucket: bucket, Key: keys[i], Owner: account}, newBody(nil))
	}
	for err == nil {
		var done bool
		if done, err = w.splitOnce(); done {
			break
		}
	}
	for i := 0; i < len(keys) && err == nil; i++ {
		_, err = w.s3.DeleteObject(w.ctx, bucket, keys[i], "", account, store.Conditions{})
	}
	return err
}

// splitOnce completes the running splits, and begins another unless each partition has one key.
func (w *world) splitOnce() (done bool, err error) {
	b, err := w.s3.HeadBucket(w.ctx, bucket)
	if err == nil {
		err = w.s3.Relocate(w.ctx, b.ID)
	}
	if err != nil {
		return false, err
	}
	list, err := w.s3.Partitions(w.ctx, bucket)
	if err != nil {
		return false, err
	}
	number := slices.IndexFunc(list.Partitions, func(p store.Partition) bool { return p.Versions > 1 })
	if number < 0 {
		return true, nil
	}
	return false, w.s3.SplitPartitionByRange(w.ctx, bucket, number)
}

// mergePartition begins a merge as the planner does. Clients write to the empty range during it, or afterwards.
func (w *world) mergePartition(c choice) string {
	ctx, cancel := context.WithTimeout(w.ctx, 3*eventPace)
	defer cancel()
	b, err := w.s3.HeadBucket(ctx, bucket)
	if err != nil {
		return ""
	}
	var begun *row.Relocation
	_, _ = w.s3.Spread(context.WithValue(ctx, aimKey{}, func(txn *meta.Txn) { // after an error, it may have begun all the same
		if op := relocationIn(txn); op.GetSuccessor() != nil && op.Bucket == bucket {
			begun = op
		}
	}), noSplits)
	if begun == nil {
		return ""
	}
	r, own := rand.New(rand.NewPCG(c.Uint64(), 0)), rand.New(rand.NewPCG(c.Uint64(), 0))
	writeToSource := func(r *rand.Rand) {
		key := fmt.Sprintf("%s-%d", begun.Source.From, r.Uint32())
		w.inBackground(func() { _ = w.putKey(r, write{key: key}) }) // the model keeps both outcomes
	}
	countdown, late := 1+c.IntN(14), rand.New(rand.NewPCG(c.Uint64(), 0))
	watch := func(txn *meta.Txn) {
		var due bool
		w.change(func() { countdown--; due = countdown == 0 })
		w.countMerge(txn)
		if due {
			w.wg.Go(func() { writeToSource(own) })
			_ = ashlar.Sleep(w.ctx, 10*(w.shape.DiskDelay+w.shape.NetDelay))
		}
	}
	w.wg.Go(func() {
		w.completeSplits(r, b.ID, watch)
		if late.IntN(2) == 0 {
			writeToSource(late)
		}
	})
	w.requests(c.Rand, 4, eventPace)
	return fmt.Sprint("partition ", begun.Number)
}

// relocationIn returns the row of a split or merge that a transaction writes, or nil.
func relocationIn(txn *meta.Txn) *row.Relocation {
	for _, p := range txn.Puts {
		if op := new(row.Relocation); p.Key[0] == row.KindRelocation && row.Decode(p.Key, p.Value, op) == nil {
			return op
		}
	}
	return nil
}

// countMerge counts a transaction that decides a merge.
func (w *world) countMerge(txn *meta.Txn) {
	switch op := relocationIn(txn); {
	case op.GetSuccessor() == nil:
	case op.Phase == row.Relocation_CLEANING:
		w.reached(pathMerge)
	case op.Phase == row.Relocation_CANCELLING:
		w.reached(pathMergeCancelled)
	}
}
