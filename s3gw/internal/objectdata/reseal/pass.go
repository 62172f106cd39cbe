package reseal

import (
	"cmp"
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/striperefs"
	"ashlar/s3gw/store/row"
)

// movedAtOnce bounds the partitions that are read again at the same time.
const movedAtOnce = 16

// Pass is one pass over the rows of all shards. Its functions are called concurrently.
type Pass struct {
	Shards int
	// From, if set, has for each shard what Reached was last given. The rows before are left out.
	From [][]byte
	// Reached is told where a shard would continue, and Finished that one has ended. Both may be nil.
	Reached  func(shard ashlar.ShardID, position []byte)
	Finished func()
}

// Job passes the rows that may have a data key to a function, and stores what that changes.
type Job struct {
	// Changed counts the rows that were stored.
	Changed atomic.Int64

	catalog *catalog.Catalog
	db      *metadb.DB
	change  Change
}

// NewJob returns a Job over the buckets of c.
func NewJob(c *catalog.Catalog, change Change) *Job {
	return &Job{catalog: c, db: c.DB, change: change}
}

// Run walks all shards in parallel. Rows that split or move meanwhile may pass
// those scans, so their partitions are then read again. It stops at the first lasting error.
func (r *Job) Run(ctx context.Context, p Pass) error {
	refs := striperefs.New(r.db.Meta)
	before := map[metadb.Place]bool{} // a guard is never used again, and 0 is that of a partition that has never moved
	err := refs.EachBucket(ctx, func(b *catalog.Bucket) error {
		for _, pt := range b.Partitions() {
			if pt.GuardID != 0 && !pt.Logged {
				before[pt.Place] = true
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if err := Each(ctx, r.db.Jobs, p.Shards, func(ctx context.Context, shard ashlar.ShardID) error { return r.Shard(ctx, shard, p) }); err != nil {
		return err
	}
	moved, ctx := errgroup.WithContext(ctx)
	moved.SetLimit(movedAtOnce)
	err = refs.EachBucket(ctx, func(b *catalog.Bucket) error {
		for _, pt := range b.Partitions() {
			if pt.GuardID != 0 && !before[pt.Place] || int(pt.Shard) >= p.Shards {
				moved.Go(func() error { return r.Partition(ctx, refs, b, pt.Number) })
			}
		}
		return nil
	})
	return cmp.Or(moved.Wait(), err)
}

// Shard walks one shard.
func (r *Job) Shard(ctx context.Context, shard ashlar.ShardID, p Pass) error {
	w := Walker{Scan: r.db.Jobs.Shard(shard), Commit: r.committer(shard), Change: r.change, Changed: &r.Changed}
	if int(shard) < len(p.From) {
		w.From = p.From[shard]
	}
	if p.Reached != nil {
		w.Reached = func(position []byte) { p.Reached(shard, position) }
	}
	err := w.Walk(ctx)
	if err == nil && p.Finished != nil {
		p.Finished()
	}
	return err
}

// Partition reads the rows of the keys that a partition has, wherever they go meanwhile.
func (r *Job) Partition(ctx context.Context, refs *striperefs.Finder, b *catalog.Bucket, number int) error {
	pt := b.Partition(number)
	w := Walker{Within: pt.Header(0)[1:], Scan: r.db.In(pt), Commit: r.committer(pt.Shard), Change: r.change, Changed: &r.Changed}
	if err := w.Walk(ctx); err != storeerr.ErrPartitionMoved {
		return err
	}
	fresh, err := refs.NextLayout(ctx, b)
	if fresh == nil {
		return err
	}
	for _, successor := range fresh.Layout.Heirs(b.Layout.Partitions[number]) {
		if err := r.Partition(ctx, refs, fresh, successor); err != nil {
			return err
		}
	}
	return nil
}

// committer commits under the guard of the rows' partition, so that a split replays the change.
// Otherwise its copy could keep a key that the original no longer shows.
func (r *Job) committer(shard ashlar.ShardID) func(context.Context, *meta.Txn) error {
	pt := metadb.Partition{Place: metadb.Place{Shard: shard}}
	return func(ctx context.Context, txn *meta.Txn) error {
		at, _, _ := row.CutHeader(txn.Puts[0].Key)
		if at != pt.Slot {
			pt = metadb.Partition{Place: metadb.Place{Slot: at, Shard: shard}}
		}
		for {
			err := r.db.CommitIn(ctx, pt, txn)
			if err != storeerr.ErrPartitionMoved {
				return err
			}
			switch pt, _, err = r.catalog.RulesAt(ctx, shard, at); {
			case err != nil && err != storeerr.ErrPartitionMoved && err != catalog.ErrFilling:
				return err
			case err != nil && pt.GuardID == 0: // a copy that does not serve yet, or any more
				return r.db.Commit(ctx, shard, txn)
			}
		}
	}
}
