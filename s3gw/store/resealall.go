package store

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/reseal"
	"ashlar/s3gw/store/row"
)

// movedAtOnce bounds the partitions that are read again at the same time.
const movedAtOnce = 16

// ResealPass is one pass over all sealed data keys. Its functions are called concurrently.
type ResealPass struct {
	Shards int
	Reseal Resealer
	// From, if set, has for each shard what Reached was last given. The rows before are left out.
	From [][]byte
	// Reached is told where a shard would continue, and Finished that one has ended. Both may be nil.
	Reached  func(shard ashlar.ShardID, position []byte)
	Finished func()
}

// ResealShards is Reseal for all shards in parallel. Rows that split or move meanwhile may pass
// those scans, so their partitions are then read again. It stops at the first lasting error.
func ResealShards(ctx context.Context, m meta.Store, p ResealPass) (Resealed, error) {
	r, refs := &resealing{s: New(m, nil, nil, Options{}), fn: p.Reseal}, NewReferences(m)
	buckets, err := refs.directory(ctx)
	if err != nil {
		return Resealed{}, err
	}
	before := map[place]bool{} // a guard is never used again, and 0 is that of a partition that has never moved
	for _, b := range buckets {
		for _, sl := range b.slots() {
			if sl.guard != 0 && !sl.logged {
				before[sl.place] = true
			}
		}
	}
	if err := reseal.Each(ctx, r.s.jobs, p.Shards, func(ctx context.Context, shard ashlar.ShardID) error { return r.shard(ctx, shard, p) }); err != nil {
		return r.result(), err
	}
	if buckets, err = refs.directory(ctx); err != nil {
		return r.result(), err
	}
	moved, ctx := errgroup.WithContext(ctx)
	moved.SetLimit(movedAtOnce)
	for _, b := range buckets {
		for _, sl := range b.slots() {
			if sl.guard != 0 && !before[sl.place] || int(sl.shard) >= p.Shards {
				moved.Go(func() error { return r.partition(ctx, refs, b, sl.number) })
			}
		}
	}
	err = moved.Wait()
	return r.result(), err
}

type resealing struct {
	s                   *Store
	fn                  Resealer
	changed, unreadable atomic.Int64
}

func (r *resealing) result() Resealed { return Resealed{r.changed.Load(), r.unreadable.Load()} }

func (r *resealing) shard(ctx context.Context, shard ashlar.ShardID, p ResealPass) error {
	w := reseal.Walker{Scan: r.s.jobs.Shard(shard), Commit: r.committer(shard), Change: r.change, Changed: &r.changed}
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

// partition reads the rows of the keys that a partition has, wherever they go meanwhile.
func (r *resealing) partition(ctx context.Context, refs *References, b *bucket, number int) error {
	sl := b.slot(number)
	w := reseal.Walker{Within: sl.Header(0)[1:], Scan: r.s.in(sl), Commit: r.committer(sl.shard), Change: r.change, Changed: &r.changed}
	if err := w.Walk(ctx); err != ErrRelocated {
		return err
	}
	fresh, err := refs.relocated(ctx, b)
	if fresh == nil {
		return err
	}
	for _, successor := range fresh.layout.Heirs(b.layout.Partitions[number]) {
		if err := r.partition(ctx, refs, fresh, successor); err != nil {
			return err
		}
	}
	return nil
}

// committer commits under the guard of the rows' partition, so that a split replays the change.
// Otherwise its copy could keep a key that the original no longer shows.
func (r *resealing) committer(shard ashlar.ShardID) func(context.Context, *meta.Txn) error {
	sl := slot{place: place{shard: shard}}
	return func(ctx context.Context, txn *meta.Txn) error {
		at, _, _ := row.CutHeader(txn.Puts[0].Key)
		if at != sl.Slot {
			sl = slot{place: place{Slot: at, shard: shard}}
		}
		for {
			err := r.s.commitIn(ctx, sl, txn)
			if err != ErrRelocated {
				return err
			}
			switch sl, _, err = r.s.rulesAt(ctx, shard, at); {
			case err != nil && err != ErrRelocated && err != errFilling:
				return err
			case err != nil && sl.guard == 0: // a copy that does not serve yet, or any more
				return r.s.commit(ctx, shard, txn)
			}
		}
	}
}
