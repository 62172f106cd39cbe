package split

// The steps in which a merge differs from a split. It has no targets, and a successor instead.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

func (op *Operation) isMerge() bool { return op.Successor != nil }

// joined returns the successor as it is after the merge.
func (op *Operation) joined() *row.Partition {
	return op.Successor.Joined(op.Source, op.SuccessorGuard)
}

// numberOf returns the number of the partition that a bucket has in the slot of p, or -1.
func numberOf(b *catalog.Bucket, p *row.Partition) int {
	return slices.IndexFunc(b.Layout.Partitions, func(q *row.Partition) bool { return q.Shard == p.Shard && q.Slot == p.Slot })
}

// checkSuccessor is the part of check that is about the successor.
func (op *Operation) checkSuccessor(b *catalog.Bucket) error {
	if len(op.Targets) > 0 || !op.Source.Precedes(op.Successor) && !op.Successor.Precedes(op.Source) {
		return errors.New("the successor is not next to the source")
	}
	guard := op.Successor.Guard
	if op.Phase == row.Relocation_CLEANING {
		guard = op.SuccessorGuard
	}
	if at := numberOf(b, op.Successor); at < 0 || b.Layout.Partitions[at].Guard != guard || op.Successor.Guard >= op.LoggedGuard {
		return fmt.Errorf("in phase %v, the successor is not on shard %d under guard %d", op.Phase, op.Successor.Shard, guard)
	}
	return nil
}

// blockingKinds are those of the rows that keep a partition from merging.
var blockingKinds = []byte{row.KindObject, row.KindUpload, row.KindPart, row.KindDerived, row.KindChange}

// isEmpty reports whether a slot has none of them. It trusts no counter, and reads a fenced slot too.
func (s *Splitter) isEmpty(ctx context.Context, pt metadb.Partition) (bool, error) {
	for _, kind := range blockingKinds {
		req := metadb.Under(pt.Header(kind), 2) // the counter of a feed precedes its changes
		req.KeysOnly = true
		page, err := s.DB.Scan(ctx, pt.Shard, req)
		blocks := func(r meta.Row) bool { return kind != row.KindChange || len(r.Key) > row.SeriesBytes }
		if err != nil || page.Next != nil || slices.ContainsFunc(page.Rows, blocks) {
			return false, err
		}
	}
	return true, nil
}

// handOver is the copy of a merge. The successor gets the rows that outlast an object: the tombstones of replicas,
// and the memories of uploads. They do no harm there if the merge is cancelled.
func (op *Operation) handOver(ctx context.Context) error {
	from, to := op.LoggedSource(), op.Partition(op.Successor)
	prefixes := [][]byte{from.Header(row.KindDone)}
	if from.Shard != to.Shard {
		prefixes = append(prefixes, op.s.tombstones(from.Bucket)...)
	}
	for _, prefix := range prefixes {
		for page, err := range op.s.DB.On(from.Shard).Pages(ctx, metadb.Under(prefix, copyRows/4)) {
			txn := &meta.Txn{}
			for i := 0; i < len(page.Rows) && err == nil; i++ {
				var wanted bool
				if wanted, err = op.s.isRemembered(&page.Rows[i]); wanted {
					txn.Puts = append(txn.Puts, meta.Put{Key: rekey(page.Rows[i].Key, to.Slot), Value: page.Rows[i].Value})
				}
			}
			if err == nil && len(txn.Puts) > 0 {
				err = op.s.DB.CommitIn(ctx, to, txn)
			}
			if err != nil {
				return err
			}
		}
	}
	_, err := op.s.DB.GetIn(ctx, to, to.Header(row.KindOpen)) // the source is not fenced for a successor that is unavailable
	return err
}

// isRemembered is false for the memory of an upload that has expired. It would otherwise pass from successor to successor.
func (s *Splitter) isRemembered(r *meta.Row) (bool, error) {
	if r.Key[0] != row.KindDone {
		return true, nil
	}
	var m row.Done
	err := row.Decode(r.Key, r.Value, &m)
	return err == nil && s.DB.Now().Sub(rowconv.FromNS(m.EndedNs)) < row.DoneKeep, err
}

// mergeOver is the phase SWITCHING of a merge.
func (op *Operation) mergeOver(ctx context.Context, b *catalog.Bucket) error {
	endSwitch := op.s.switches.Begin()
	defer endSwitch()
	source, began := op.LoggedSource(), time.Now()
	empty, err := op.s.isEmpty(ctx, source)
	if err != nil {
		return err
	}
	if empty {
		txn := fence(source)
		// Without a log, nothing was written since the first guard was dropped. A cancellation adds the spare guard first.
		txn.Conds = []meta.Cond{
			{Key: source.Series(row.KindRedo, source.GuardID), Kind: meta.CondAbsent}, {Key: source.Guard(op.SpareGuard), Kind: meta.CondAbsent},
		}
		err = op.s.DB.CommitIn(ctx, source, txn)
	} else {
		_, err = op.s.DB.GetIn(ctx, source, source.Header(row.KindOpen))
	}
	if _, _, written := metadb.ConditionAt(err); written || !empty && err == nil {
		return op.cancelSwitch(ctx, b)
	}
	if err == storeerr.ErrPartitionMoved {
		// A cancellation drops the guard too, but only after this phase.
		if late, err := op.isOvertaken(ctx); late || err != nil {
			return err
		}
		err = op.checkSourceEnded(ctx)
	}
	if err == nil {
		err = op.widenSuccessor(ctx)
	}
	if err == nil {
		err = op.removeSource(ctx, b)
	}
	if _, _, overtaken := metadb.ConditionAt(err); err == nil || overtaken {
		op.s.notePause(time.Since(began))
	}
	if err == nil {
		op.s.DB.Log.Info("store: an empty partition was merged", "bucket", op.Bucket, "partition", op.Number, "pause", time.Since(began))
	}
	return err
}

var errShardWentBack = ashlar.E("store: partition", "", ashlar.Corrupt, errors.New(
	"a shard has gone back in time during a merge: recover it from the journal with `ashlar recover`"))

// checkSourceEnded requires that the source is empty, and serves under no guard. Errors: errShardWentBack.
func (op *Operation) checkSourceEnded(ctx context.Context) error {
	slot, err := op.s.readSlot(ctx, op.LoggedSource().Place)
	if err != nil {
		return err
	}
	empty, err := op.s.isEmpty(ctx, op.LoggedSource())
	if err == nil && (!empty || slot.serves()) {
		return errShardWentBack
	}
	return err
}

// widenSuccessor replaces the guard of the successor. The row of a closed copy tells a recovery that the slot
// may have other keys than an earlier record says; see Strays. Errors: errShardWentBack.
func (op *Operation) widenSuccessor(ctx context.Context) error {
	old, next := op.Partition(op.Successor), op.Partition(op.joined())
	closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED})
	if err != nil {
		return err
	}
	err = op.s.DB.CommitIn(ctx, old, &meta.Txn{
		Conds:   []meta.Cond{{Key: old.Guard(op.SpareGuard), Kind: meta.CondAbsent}}, // see giveUp
		Deletes: [][]byte{old.Guard(old.GuardID)},
		Puts:    []meta.Put{{Key: next.Guard(next.GuardID), Value: guardValue(false)}, {Key: next.Copy(next.GuardID), Value: closed}},
	})
	if err == storeerr.ErrPartitionMoved {
		_, err = op.s.DB.GetIn(ctx, next, next.Header(row.KindOpen))
	}
	if err == storeerr.ErrPartitionMoved {
		return errShardWentBack
	}
	return err
}

// removeSource ends the switch: the record gives the keys of the source to the successor.
func (op *Operation) removeSource(ctx context.Context, b *catalog.Bucket) error {
	source, now := op.LoggedSource(), op.s.DB.Now()
	feed, err := readFeed(ctx, op.s.DB, source)
	if err != nil {
		return err
	}
	var last, changedNs int64
	var keep time.Duration // for how long a reader may return with a position
	if feed != nil {
		head, err := op.s.DB.Get(ctx, source.Shard, source.Series(row.KindChange, feed.Id))
		if head != nil {
			last, err = metadb.Counter(head)
		}
		if err == nil {
			changedNs, err = op.lastChangeNs(ctx, feed, uint64(last))
		}
		if err != nil {
			return err
		}
		for _, r := range feed.Readers {
			keep = max(keep, time.Duration(r.KeepNs))
		}
	}
	successor := numberOf(b, op.Successor)
	return op.enterPhaseWith(ctx, b, row.Relocation_CLEANING, func(rec *row.Bucket) {
		rec.Partitions[successor] = op.joined()
		rec.RemovePartition(&row.Merge{Source: op.Number, Feed: feed.GetId(), Last: uint64(last), AtNs: now.UnixNano(), ChangedNs: changedNs}, now.UnixNano()-int64(keep))
	})
}

// lastChangeNs returns a time that no change of the fenced source exceeds. All of them are trimmed.
func (op *Operation) lastChangeNs(ctx context.Context, feed *row.Feed, last uint64) (int64, error) {
	if last == 0 {
		return feed.StartedNs - 1, nil
	}
	source, trimmed := op.LoggedSource(), &row.Trimmed{}
	r, err := op.s.DB.Get(ctx, source.Shard, source.Mark(row.MarkTrimmed))
	if r != nil {
		err = row.Decode(r.Key, r.Value, trimmed)
	}
	if trimmed.Feed != feed.Id || trimmed.Last < last {
		return op.s.DB.Now().UnixNano(), err
	}
	return trimmed.ChangedNs, err
}

// reopenMerge is Reopen for a merge on a damaged shard. It lets one end that has fenced an empty source, if the successor
// can follow. It gives up any other that has not been decided, and reports whether it did.
func (op *Operation) reopenMerge(ctx context.Context, b *catalog.Bucket, damage Damage) (gaveUp bool, err error) {
	agrees := op.check(b) == nil
	if agrees && op.Phase >= row.Relocation_CLEANING {
		return false, nil
	}
	if agrees && op.Phase == row.Relocation_SWITCHING && !damage.Forked {
		if sound, err := op.canEnd(ctx); sound || err != nil {
			return false, err
		}
	}
	var sides []metadb.Partition
	for _, p := range []*row.Partition{op.Source, op.Successor} {
		at := numberOf(b, p)
		if at < 0 || b.Partition(at).GuardID >= op.SpareGuard {
			continue
		}
		pt := b.Partition(at)
		if _, err = op.s.DB.GetIn(ctx, pt, pt.Header(row.KindOpen)); err == storeerr.ErrPartitionMoved {
			_, err = op.s.RestoreGuard(ctx, b, pt) // under the spare guard, a lost arrival would go unnoticed
		}
		if err != nil {
			return false, err
		}
		sides = append(sides, pt)
	}
	return true, op.giveUp(ctx, b, sides...)
}

// canEnd reports whether the source is fenced and empty, and the successor has its old or its new guard, but no spare one.
func (op *Operation) canEnd(ctx context.Context) (bool, error) {
	source := op.LoggedSource()
	if _, err := op.s.DB.GetIn(ctx, source, source.Header(row.KindOpen)); err != storeerr.ErrPartitionMoved {
		return false, err
	}
	if err := op.checkSourceEnded(ctx); err == errShardWentBack {
		return false, nil
	} else if err != nil {
		return false, err
	}
	successor := op.Partition(op.Successor)
	holds := map[uint64]bool{}
	for _, guard := range []uint64{op.Successor.Guard, op.SpareGuard, op.SuccessorGuard} {
		r, err := op.s.DB.Get(ctx, successor.Shard, successor.Guard(guard))
		if err != nil {
			return false, err
		}
		holds[guard] = r != nil
	}
	return !holds[op.SpareGuard] && (holds[op.Successor.Guard] || holds[op.SuccessorGuard]), nil
}

// newMerge returns the row of a merge, and the bucket's record that has given out its guards.
func (s *Splitter) newMerge(ctx context.Context, b *catalog.Bucket, source, successor int) (*Operation, *row.Bucket, error) {
	// A directory that went back in time gives out guards again, and Strays looks only at the highest copy.
	slot, err := s.readSlot(ctx, b.Partition(successor).Place)
	rec := proto.CloneOf(b.Row)
	if slot.copyGuard != math.MaxUint64 { // which stands for an unknown guard; see Stray
		rec.Layout = max(rec.Layout, slot.copyGuard)
	}
	rec.Layout += 3
	return &Operation{s: s, BucketID: b.ID, Relocation: &row.Relocation{
		Bucket: b.Name, Number: uint32(source), Source: b.Layout.Partitions[source], Successor: b.Layout.Partitions[successor], StartedNs: s.DB.Now().UnixNano(),
		LoggedGuard: rec.Layout - 2, SpareGuard: rec.Layout - 1, SuccessorGuard: rec.Layout,
	}}, rec, err
}
