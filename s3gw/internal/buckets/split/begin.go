package split

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// How a split or move begins beside the others of its bucket.

// ErrOlderRelease says that the cluster map does not allow splits yet.
var ErrOlderRelease = ashlar.E("store: partition", "", ashlar.Denied, errors.New(
	"partitions split and move only when all hosts, gateways and placement members are known to run this release: "+
		"upgrade them, and start those that are offline"))

var errTooMany = storeerr.Invalid("a bucket has at most %d partitions, and each splits by hash at most %d times", row.PartitionsMax, row.DepthMax)

// occupies reports whether the partition is the source, a target or the successor.
func (op *Operation) occupies(at metadb.Place) bool {
	same := func(p *row.Partition) bool {
		return op.Partition(p).Slot == at.Slot && op.Partition(p).Shard == at.Shard
	}
	return same(op.Source) || op.isMerge() && same(op.Successor) || slices.ContainsFunc(op.Targets, same)
}

// mustWait reports whether one of the splits keeps a partition from beginning its own.
// A merge changes the numbers of the others.
func (s *Splitter) mustWait(at metadb.Place, running []*Operation) bool {
	return slices.ContainsFunc(running, func(op *Operation) bool {
		return op.BucketID == at.Bucket && (op.occupies(at) || op.isMerge())
	})
}

// beginUnlessMoved is begin with the bucket's newest record: other splits change that
// while a cut is searched. Errors: also ErrPartitionMoved.
func (s *Splitter) beginUnlessMoved(ctx context.Context, name string, pt metadb.Partition, cut []byte, shards []ashlar.ShardID) error {
	s = s.With(s.DB.Fence())
	for n := 0; ; n++ {
		b, err := s.Catalog.Read(ctx, name)
		if err != nil {
			return err
		}
		if !b.Exists() || pt.Number >= len(b.Layout.Partitions) || b.Partition(pt.Number).Place != pt.Place {
			return storeerr.ErrPartitionMoved
		}
		err = s.begin(ctx, b, pt.Number, cut, shards...)
		if _, _, changed := metadb.ConditionAt(err); !changed || n == metadb.AttemptsMax || metadb.Backoff.Sleep(ctx, n) != nil {
			return err
		}
	}
}

// begin starts to move a partition to one shard, or to split it onto two: at the key cut,
// or by hash if that is empty. Each beginning changes the bucket's record, so this one fails with a
// *meta.ConditionError if it has missed another.
func (s *Splitter) begin(ctx context.Context, b *catalog.Bucket, number int, cut []byte, shards ...ashlar.ShardID) error {
	m, err := s.DB.Formed()
	if err != nil {
		return err
	}
	others, err := s.RunningIn(ctx, b.ID)
	if err != nil {
		return err
	}
	source, taken, partitions := b.Layout.Partitions[number], slices.Clone(b.Layout.Partitions), len(b.Layout.Partitions)
	for _, other := range others {
		taken = append(taken, other.Source)
		taken = append(taken, other.Targets...)
		if other.Phase < row.Relocation_CLEANING {
			partitions += len(other.Targets) - 1
		}
	}
	switch {
	case s.mustWait(b.Partition(number).Place, others):
		return storeerr.ErrSplitting
	case int(slices.Max(shards)) >= m.StartedShards():
		return storeerr.Invalid("there are %d shards, numbered from 0", m.StartedShards())
	case len(shards) > 1 && (partitions >= row.PartitionsMax || len(cut) == 0 && source.Depth == row.DepthMax):
		return errTooMany
	case source.Moves == movesMax:
		return storeerr.Invalid("a partition moves at most %d times", movesMax)
	}
	rec := proto.CloneOf(b.Row)
	nextGuard := func() uint64 { // the layout counter only grows, so no guard is used twice
		rec.Layout++
		return rec.Layout
	}
	op := &Operation{s: s, BucketID: b.ID, Relocation: &row.Relocation{
		Bucket: b.Name, Number: uint32(number), Source: source, StartedNs: s.DB.Now().UnixNano(),
		LoggedGuard: nextGuard(), SpareGuard: nextGuard(), Parallel: len(others) > 0,
	}}
	for i, t := range source.Divide(len(shards), cut) {
		t.Shard, t.Guard, t.Parent, t.Moves = uint32(shards[i]), nextGuard(), source.Parent, source.Moves+1
		if i > 0 {
			t.Parent = uint32(number)
		}
		if err := op.chooseSlot(ctx, t, taken); err != nil {
			return err
		}
		op.Targets, taken = append(op.Targets, t), append(taken, t)
	}
	if !source.IsDividedBy(op.Targets) {
		return s.DB.Violated(b.Name, fmt.Errorf("the key %q does not divide partition %d", cut, number))
	}
	if err := op.recordFormats(ctx); err != nil {
		return err
	}
	rec.Partitions, rec.Parallel = b.Layout.Partitions, rec.Parallel || op.Parallel
	op.s = s.With(metadb.Options{Journaled: true})
	return op.save(ctx, b, rec)
}

// chooseSlot gives a target the first slot on its shard that is free and empty.
func (op *Operation) chooseSlot(ctx context.Context, t *row.Partition, taken []*row.Partition) error {
	for ; t.Slot <= 0xff; t.Slot++ {
		if slices.ContainsFunc(taken, func(p *row.Partition) bool { return p.Shard == t.Shard && p.Slot == t.Slot }) {
			continue
		}
		if used, err := op.s.hasLeftovers(ctx, op.Partition(t)); err != nil || !used {
			return err
		}
	}
	return storeerr.Invalid("shard %d has 256 partitions of the bucket: add shards", t.Shard)
}

// recordFormats tells the placement quorum what the operation is about to store.
func (op *Operation) recordFormats(ctx context.Context) error {
	if op.isMerge() {
		return op.s.Catalog.RequireFormats(ctx, topology.StoresMerges)
	}
	m := op.s.DB.Maps()
	if !m.PartitionsMove || !m.PartitionsMoved && op.s.BeginPartitionMoves == nil {
		return ErrOlderRelease
	}
	if !m.PartitionsMoved {
		if err := op.s.BeginPartitionMoves(ctx); err != nil {
			return err
		}
	}
	if op.Parallel || op.Targets[0].Cuts > op.Source.Cuts {
		return op.s.Catalog.RequireFormats(ctx, topology.StoresRangeSplits)
	}
	return nil
}
