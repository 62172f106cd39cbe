package split

import (
	"context"
	"errors"
	"fmt"

	"ashlar"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

var errRenumbered = ashlar.E("store: partition", "", ashlar.Denied, errors.New(
	"a merge has just renumbered the partitions, so nothing was begun: see `ashlar partition list`"))

// onPartition runs fn on a bucket whose partition may begin a split, until fn is not overtaken.
// It gives up after a merge, because the number may then name another range.
func (s *Splitter) onPartition(ctx context.Context, verb, name string, number int, fn func(*catalog.Bucket) error) error {
	var merges uint64
	for n := 0; ; n++ {
		b, err := s.Catalog.LookupFresh(ctx, name)
		if err != nil {
			return storeerr.Wrap(verb, name, err)
		}
		if n == 0 {
			merges = b.Row.Merges.GetCount()
		}
		switch running, err := s.RunningIn(ctx, b.ID); {
		case err != nil:
			return storeerr.Wrap(verb, name, err)
		case b.Row.Merges.GetCount() != merges:
			return storeerr.Wrap(verb, name, errRenumbered)
		case number < 0 || number >= len(b.Layout.Partitions):
			return storeerr.Wrap(verb, name, storeerr.Invalid("the bucket has %d partitions, numbered from 0", len(b.Layout.Partitions)))
		case s.mustWait(b.Partition(number).Place, running):
			return storeerr.Wrap(verb, name, storeerr.ErrSplitting)
		}
		err = fn(b)
		if _, _, changed := metadb.ConditionAt(err); !changed && err != storeerr.ErrPartitionMoved || metadb.Backoff.Sleep(ctx, n) != nil {
			return storeerr.Wrap(verb, name, err)
		}
	}
}

// SplitByHash begins to divide a partition by hash between the two smallest shards. One half keeps the
// number, the other gets the next free one. Errors: ErrNoSuchBucket, ErrSplitting; kinds besides:
// Invalid, Denied.
func (s *Splitter) SplitByHash(ctx context.Context, name string, number int) error {
	return s.onPartition(ctx, "split partition", name, number, func(b *catalog.Bucket) error {
		return s.beginSplit(ctx, b, number, nil)
	})
}

// SplitByRange is SplitByHash at the key in the middle, so listings do not cost more.
func (s *Splitter) SplitByRange(ctx context.Context, name string, number int) error {
	return s.onPartition(ctx, "split partition", name, number, func(b *catalog.Bucket) error {
		cut, err := s.middle(ctx, b.Partition(number))
		if err != nil {
			return err
		}
		return s.beginSplit(ctx, b, number, cut)
	})
}

func (s *Splitter) beginSplit(ctx context.Context, b *catalog.Bucket, number int, cut []byte) error {
	running, err := s.Running(ctx)
	if err != nil {
		return err
	}
	z, err := s.measureBeside(ctx, running, partitionBytesUsual, b.Partition(number))
	if err == nil {
		err = z.unread[b.Partition(number).Shard]
	}
	if err != nil {
		return err
	}
	return s.beginUnlessMoved(ctx, b.Name, b.Partition(number), cut, z.assign(b, b.Partition(number), 2))
}

// Move begins to move a partition, unless it is on that shard. Errors: those of SplitByHash.
func (s *Splitter) Move(ctx context.Context, name string, number int, to ashlar.ShardID) error {
	s = s.With(s.DB.Fence())
	return s.onPartition(ctx, "move partition", name, number, func(b *catalog.Bucket) error {
		if b.Partition(number).Shard == to {
			return nil
		}
		return s.begin(ctx, b, number, nil, to)
	})
}

// Cancel gives up the splits and moves in a bucket. If the switch of one has begun, it
// cancels the others and is Denied. Errors: ErrNoSuchBucket.
func (s *Splitter) Cancel(ctx context.Context, name string) error {
	s = s.With(metadb.Options{Removal: true, Journaled: true}) // a full journal may be why the move has stalled
	b, err := s.Catalog.LookupFresh(ctx, name)
	var running []*Operation
	if err == nil {
		running, err = s.RunningIn(ctx, b.ID)
	}
	for _, op := range running {
		if failed := s.cancelOne(ctx, name, op.Key()); failed != nil && (err == nil || ashlar.Is(err, ashlar.Denied)) {
			err = failed
		}
	}
	return storeerr.Wrap("cancel relocation", name, err)
}

func (s *Splitter) cancelOne(ctx context.Context, name string, key []byte) error {
	s = s.With(s.DB.Fence())
	for n := 0; ; n++ {
		op, err := s.OperationAt(ctx, key)
		var b *catalog.Bucket
		if op != nil {
			b, err = s.Catalog.LookupFresh(ctx, name)
		}
		switch {
		case b == nil || b.ID != op.BucketID || op.Phase >= row.Relocation_CANCELLING:
		case op.Phase == row.Relocation_PREPARING: // the source must have the guard that the cancellation starts from
			if err = op.prepare(ctx, b); err == nil {
				continue
			}
		case op.Phase == row.Relocation_COPYING:
			err = op.enterPhase(ctx, b, row.Relocation_CANCELLING)
		default:
			err = ashlar.E("store", "", ashlar.Denied, fmt.Errorf("the rows of partition %d are copied, and the switch cannot be taken back", op.Number))
		}
		if _, _, changed := metadb.ConditionAt(err); !changed || metadb.Backoff.Sleep(ctx, n) != nil {
			return err
		}
	}
}
