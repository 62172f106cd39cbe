package striperefs

import (
	"context"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// arrivalsAtOnce are examined at the same time.
const arrivalsAtOnce = 16

// EachArrival completes scans of all shards, which have ended. For each shard, began has the version of a row that
// was written there before its scan, or 0. A scan has seen every partition whose copy had ended by then, and that is
// still there. EachArrival calls scan for the slots of the others, from several goroutines, until that fails.
//
// If a partition leaves its slot before scan returns, its successors are scanned too.
func (r *Finder) EachArrival(ctx context.Context, began []uint64, scan func(context.Context, ashlar.ShardID, row.Slot) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(arrivalsAtOnce)
	read := func(_ *catalog.Bucket, pt metadb.Partition) error {
		if err := scan(ctx, pt.Shard, pt.Slot); err != nil {
			return err
		}
		guarded := Reader{Meta: meta.Bind(r.Meta, meta.Options{Guard: pt.Serving()})}
		_, err := guarded.scanner(pt.Shard)(ctx, metadb.Under(pt.Header(row.KindOpen), 1))
		if _, _, fenced := metadb.ConditionAt(err); fenced {
			return storeerr.ErrPartitionMoved
		}
		return err
	}
	err := r.EachBucket(ctx, func(b *catalog.Bucket) error {
		for _, pt := range b.Partitions() {
			if pt.GuardID == 0 { // it is where it was created
				continue
			}
			group.Go(func() error {
				arrived := false
				err := r.Scan(ctx, pt.Shard, pt.Copies(), func(progress meta.Row) error {
					arrived = arrived || int(pt.Shard) >= len(began) || progress.Version > began[pt.Shard]
					return nil
				})
				if err != nil || !arrived {
					return err
				}
				return r.follow(ctx, b, pt.Number, read)
			})
		}
		return ctx.Err()
	})
	if failure := group.Wait(); failure != nil {
		return failure
	}
	return err
}
