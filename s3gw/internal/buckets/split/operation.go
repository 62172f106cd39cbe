package split

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

const (
	// movesMax is what the sequencer of an event can hold.
	movesMax = 1<<16 - 1
)

// Operation is the row of a split, move or merge as it was read.
//
// Invariants, which check verifies before each phase:
//   - The targets divide the keys of the source: one has them all, or two have a half each.
//     A merge has no targets. Its successor is next to the source, and takes their place in all that follows,
//     except that the record names it under its old guard before CLEANING.
//   - Each guard is newer than the one before: the source's, LoggedGuard, SpareGuard, the targets'.
//     So a guard that was dropped never holds again.
//   - The bucket's record changes in the same transaction as Phase. In CLEANING it names all
//     targets and not the source. In every other phase it names the source, under the guard of that
//     phase, and no target. So neither CLEANING nor DISCARDING purges a partition that serves.
//
// The splits of a bucket have no slot in common; begin ensures that.
type Operation struct {
	*row.Relocation
	s        *Splitter
	BucketID ashlar.BucketID
	version  uint64
}

// check compares the split with the bucket's record of the same moment.
func (op *Operation) check(b *catalog.Bucket) error {
	named := func(p *row.Partition) int { return numberOf(b, p) }
	source, guards := op.Source, []uint64{op.Source.Guard, op.LoggedGuard, op.SpareGuard}
	if op.isMerge() {
		if err := op.checkSuccessor(b); err != nil {
			return err
		}
		guards = append(guards, op.SuccessorGuard)
	} else if !source.IsDividedBy(op.Targets) {
		return errors.New("the targets do not divide the keys of the source")
	}
	for i, t := range op.Targets {
		if (named(t) >= 0) != (op.Phase == row.Relocation_CLEANING) {
			return fmt.Errorf("the bucket and phase %v disagree on whether target %d serves", op.Phase, i)
		}
		guards = append(guards, t.Guard)
	}
	if !slices.IsSorted(guards) || len(slices.Compact(slices.Clone(guards))) < len(guards) {
		return fmt.Errorf("the guards %v do not increase", guards)
	}
	serving, guard := source, op.LoggedGuard
	switch op.Phase {
	case row.Relocation_PREPARING:
		guard = source.Guard
	case row.Relocation_DISCARDING:
		guard = op.SpareGuard
	case row.Relocation_CLEANING:
		if named(source) >= 0 {
			return errors.New("the bucket names a source that is being purged")
		}
		if op.isMerge() {
			return nil
		}
		serving, guard = op.Targets[0], op.Targets[0].Guard
	}
	if at := named(serving); at != int(op.Number) || b.Layout.Partitions[at].Guard != guard {
		return fmt.Errorf("in phase %v, partition %d is not on shard %d under guard %d", op.Phase, op.Number, serving.Shard, guard)
	}
	return nil
}

func decode(s *Splitter, r *meta.Row) (*Operation, error) {
	op := &Operation{Relocation: &row.Relocation{}, s: s, version: r.Version}
	copy(op.BucketID[:], r.Key[1:])
	if err := row.Decode(r.Key, r.Value, op.Relocation); err != nil {
		return nil, err
	}
	if op.Source == nil || len(op.Targets) == 0 && !op.isMerge() {
		return nil, ashlar.E("store: relocation", op.Bucket, ashlar.Corrupt, nil)
	}
	return op, nil
}

// Key returns that of the row on the directory's shard.
func (op *Operation) Key() []byte {
	if op.Parallel {
		return row.ParallelRelocationKey(op.BucketID, op.Number)
	}
	return row.RelocationKey(op.BucketID)
}

// Running returns the splits of all buckets that have begun and not ended.
func (s *Splitter) Running(ctx context.Context) ([]*Operation, error) {
	return s.runningUnder(ctx, []byte{row.KindRelocation})
}

// RunningIn is Running for one bucket.
func (s *Splitter) RunningIn(ctx context.Context, id ashlar.BucketID) ([]*Operation, error) {
	return s.runningUnder(ctx, row.RelocationKey(id))
}

func (s *Splitter) runningUnder(ctx context.Context, prefix []byte) (all []*Operation, err error) {
	err = s.DB.EachRow(ctx, metadb.DirectoryShard, prefix, func(r *meta.Row) error {
		op, err := decode(s, r)
		if err == nil {
			all = append(all, op)
		}
		return err
	})
	return all, err
}

// OperationAt returns nil if there is no such row.
func (s *Splitter) OperationAt(ctx context.Context, key []byte) (*Operation, error) {
	r, err := s.DB.Get(ctx, metadb.DirectoryShard, key)
	if r == nil {
		return nil, err
	}
	return decode(s, r)
}

// isOvertaken reports whether the row has changed since it was read.
func (op *Operation) isOvertaken(ctx context.Context) (bool, error) {
	now, err := op.s.OperationAt(ctx, op.Key())
	return now == nil || now.version != op.version, err
}

// sourceUnder returns the source with one of its guards.
func (op *Operation) sourceUnder(guard uint64) *row.Partition {
	p := proto.CloneOf(op.Source)
	p.Guard, p.Logged = guard, guard == op.LoggedGuard
	return p
}

// Partition returns where the rows of the source or of a target are.
func (op *Operation) Partition(p *row.Partition) metadb.Partition {
	return metadb.PartitionAt(op.BucketID, int(op.Number), p)
}

// LoggedSource returns the source under the guard whose writers append to the redo log.
func (op *Operation) LoggedSource() metadb.Partition {
	return op.Partition(op.sourceUnder(op.LoggedGuard))
}

// save writes the row, and with it a bucket's record if rec is not nil. A
// *meta.ConditionError says that either has changed.
func (op *Operation) save(ctx context.Context, b *catalog.Bucket, rec *row.Bucket) error {
	key := op.Key()
	op.Format = row.FormatOf(op.Relocation)
	value, err := row.Encode(op.Relocation)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: op.version}}, Puts: []meta.Put{{Key: key, Value: value}}}
	if op.version == 0 {
		txn.Conds[0].Kind = meta.CondAbsent
	}
	if rec != nil && err == nil {
		defer op.s.Catalog.Forget(b.Name)
		rec.Format = row.FormatOf(rec)
		value, err = row.Encode(rec)
		txn.Conds = append(txn.Conds, meta.Cond{Key: row.BucketKey(b.Name), Kind: meta.CondVersion, Version: b.Version})
		txn.Puts = append(txn.Puts, meta.Put{Key: row.BucketKey(b.Name), Value: value})
	}
	if err != nil {
		return err
	}
	if op.Phase == row.Relocation_CLEANING {
		useReserve(txn, op.LoggedSource())
	}
	return op.s.DB.Commit(ctx, metadb.DirectoryShard, txn)
}

// useReserve lets a step after the fence pass a full state directory, which accepts only transactions
// that delete something. The partition serves nothing until the switch ends, so the step must not wait
// for free space. The deletion changes nothing: the fence has removed that guard.
func useReserve(txn *meta.Txn, source metadb.Partition) {
	txn.Deletes = append(txn.Deletes, source.Guard(source.GuardID))
}

// enterPhase ends a phase. The partitions, if any, take the place of the source.
func (op *Operation) enterPhase(ctx context.Context, b *catalog.Bucket, phase row.Relocation_Phase, partitions ...*row.Partition) error {
	if len(partitions) == 0 {
		op.Phase, op.Error = phase, ""
		return op.save(ctx, nil, nil)
	}
	return op.enterPhaseWith(ctx, b, phase, func(rec *row.Bucket) {
		rec.Partitions[op.Number] = partitions[0]
		rec.Partitions = append(rec.Partitions, partitions[1:]...)
	})
}

// enterPhaseWith ends a phase together with a change of the partitions, which may be called again.
func (op *Operation) enterPhaseWith(ctx context.Context, b *catalog.Bucket, phase row.Relocation_Phase, change func(*row.Bucket)) error {
	const condBucket = 1
	op.Phase, op.Error = phase, ""
	for n := 0; ; n++ {
		rec := proto.CloneOf(b.Row)
		change(rec)
		rec.Layout++
		err := op.save(ctx, b, rec)
		if at, _, changed := metadb.ConditionAt(err); !changed || at != condBucket || n == metadb.AttemptsMax {
			return err
		}
		// Repeating the phase for a change of another partition would prolong a pause.
		fresh, _ := op.s.Catalog.Read(ctx, op.Bucket)
		if fresh == nil || fresh.ID != op.BucketID || len(fresh.Row.Partitions) < len(b.Row.Partitions) ||
			!proto.Equal(fresh.Row.Partitions[op.Number], b.Row.Partitions[op.Number]) {
			return err
		}
		b = fresh
	}
}
