package catalog

import (
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// Delete deletes an empty bucket, and ends its uploads. With spareUploads, an open upload makes it
// not empty. Errors: ErrNoSuchBucket, ErrBucketNotEmpty.
func (c *Catalog) Delete(ctx context.Context, name string, spareUploads bool) error {
	c = c.With(metadb.Options{Removal: true}) // deleting must work while the journal is full
	c = c.With(c.DB.Fence())
	for n := range metadb.AttemptsMax {
		b, err := c.Read(ctx, name)
		switch {
		case err != nil:
			return err
		case b == nil:
			return storeerr.ErrNoSuchBucket
		case b.Row.State == row.Bucket_DROPPING:
			if err := c.Settle(ctx, name); err != nil {
				return err
			}
			return storeerr.ErrNoSuchBucket
		case b.Row.State != row.Bucket_ACTIVE:
			if err := c.Settle(ctx, name); err != nil {
				return err
			}
			continue
		}
		u, err := c.Usage(ctx, b)
		if err != nil {
			return err
		}
		if u.Objects > 0 || u.Others > 0 {
			return storeerr.ErrBucketNotEmpty
		}
		err = c.BeginDeletion(ctx, writegate.Pass{}, b, spareUploads)
		if _, _, changed := metadb.ConditionAt(err); changed {
			_ = metadb.Backoff.Sleep(ctx, n)
			continue
		}
		if err != nil {
			return err
		}
		if err := c.Settle(ctx, name); err != nil {
			return err
		}
		after, err := c.Read(ctx, name)
		if err != nil {
			return err
		}
		if after != nil && after.ID == b.ID {
			return storeerr.ErrBucketNotEmpty
		}
		return nil
	}
	return storeerr.ErrContended
}

// BeginDeletion records in the directory row whether uploads stop the deletion, because any
// gateway may carry it on.
func (c *Catalog) BeginDeletion(ctx context.Context, pass writegate.Pass, b *Bucket, spareUploads bool) error {
	rec := proto.CloneOf(b.Row)
	rec.State = row.Bucket_DELETING
	if spareUploads {
		rec.SparesUploads = rec.Generation
	}
	txn, err := swapBucketRow(b, rec)
	if err != nil {
		return err
	}
	return c.Commit(ctx, pass, b, txn)
}

// SetState changes the state in the directory row.
func (c *Catalog) SetState(ctx context.Context, b *Bucket, state row.Bucket_State, generation uint64) error {
	rec := proto.CloneOf(b.Row)
	rec.State, rec.Generation = state, generation
	txn, err := swapBucketRow(b, rec)
	if err != nil {
		return err
	}
	return c.DB.Commit(ctx, metadb.DirectoryShard, txn)
}

// swapBucketRow returns what writes the directory row by compare-and-set on the version that b was read at.
func swapBucketRow(b *Bucket, rec *row.Bucket) (*meta.Txn, error) {
	key := row.BucketKey(b.Name)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: b.Version}}}
	value, err := row.Encode(rec)
	txn.Puts = []meta.Put{{Key: key, Value: value}}
	return txn, err
}

// Settle carries a deletion that is under way to one of its ends: the bucket
// is active again, or it is gone.
func (c *Catalog) Settle(ctx context.Context, name string) error {
	c = &Catalog{DB: c.DB.Unaudited(), shared: c.shared} // the deletion was recorded when it began
	c = c.With(c.DB.Fence())
	for n := range metadb.AttemptsMax {
		b, err := c.Read(ctx, name)
		if err != nil {
			return err
		}
		if b == nil || b.Row.State == row.Bucket_ACTIVE {
			return nil
		}
		switch b.Row.State {
		case row.Bucket_DELETING:
			err = c.closePartitions(ctx, b)
		case row.Bucket_REOPENING:
			err = c.reopenPartitions(ctx, b)
		case row.Bucket_DROPPING:
			err = c.dropBucket(ctx, b)
		}
		if _, _, changed := metadb.ConditionAt(err); changed || err == storeerr.ErrStale || err == storeerr.ErrPartitionMoved {
			// Somebody else is at it too: look again.
			if metadb.Backoff.Sleep(ctx, n) != nil {
				return ashlar.E("store: settle bucket", name, ashlar.Unavailable, ctx.Err())
			}
			continue
		}
		if err != nil {
			return err
		}
	}
	return storeerr.ErrContended
}

// closePartitions is the step DELETING: close every partition, or find one in use.
func (c *Catalog) closePartitions(ctx context.Context, b *Bucket) error {
	for _, pt := range b.Partitions() {
		empty, err := c.ClosePartition(ctx, pt, b.Row.Generation, b.Row.SparesUploads == b.Row.Generation)
		if err != nil {
			return err
		}
		if !empty {
			return c.SetState(ctx, b, row.Bucket_REOPENING, b.Row.Generation)
		}
	}
	return c.SetState(ctx, b, row.Bucket_DROPPING, b.Row.Generation)
}

// ClosePartition closes one partition and reports whether it is closed. False means
// that it holds something. storeerr.ErrStale means that the step is over.
func (c *Catalog) ClosePartition(ctx context.Context, pt metadb.Partition, generation uint64, spareUploads bool) (bool, error) {
	openRow, closedRow, err := c.Markers(ctx, pt, generation)
	if err != nil {
		return false, err
	}
	if openRow == nil {
		if closedRow == nil {
			return false, storeerr.ErrStale
		}
		return true, nil
	}
	put, err := MarkerPut(pt.Header(row.KindClosed), generation)
	if err != nil {
		return false, err
	}
	txn := &meta.Txn{
		Conds: []meta.Cond{
			{Key: pt.Header(row.KindOpen), Kind: meta.CondVersion, Version: openRow.Version},
			{Key: pt.Counter(row.CountObjects), Kind: meta.CondZero},
			{Key: pt.Counter(row.CountOthers), Kind: meta.CondZero},
		},
		Puts:    []meta.Put{put},
		Deletes: [][]byte{pt.Header(row.KindOpen)},
	}
	if spareUploads {
		txn.Conds = append(txn.Conds, meta.Cond{Key: pt.Counter(row.CountUploads), Kind: meta.CondZero})
	}
	err = c.DB.CommitIn(ctx, pt, txn)
	if at, _, rejected := metadb.ConditionAt(err); rejected && at > 0 {
		return false, nil
	}
	return err == nil, err
}

// reopenPartitions is the step REOPENING: give every partition an open marker of the
// next generation, then make the bucket active.
func (c *Catalog) reopenPartitions(ctx context.Context, b *Bucket) error {
	for _, pt := range b.Partitions() {
		if err := c.ReopenPartition(ctx, pt, b.Row.Generation); err != nil {
			return err
		}
	}
	return c.SetState(ctx, b, row.Bucket_ACTIVE, b.Row.Generation+1)
}

func (c *Catalog) ReopenPartition(ctx context.Context, pt metadb.Partition, generation uint64) error {
	openRow, closedRow, err := c.Markers(ctx, pt, generation)
	if err == storeerr.ErrStale {
		// It may be open already, in the next generation.
		openRow, _, err = c.Markers(ctx, pt, generation+1)
		if err == nil && openRow == nil {
			err = storeerr.ErrStale
		}
		return err
	}
	if err != nil {
		return err
	}
	was := openRow
	if was == nil {
		was = closedRow
	}
	if was == nil {
		return storeerr.ErrStale
	}
	put, err := MarkerPut(pt.Header(row.KindOpen), generation+1)
	if err != nil {
		return err
	}
	return c.DB.CommitIn(ctx, pt, &meta.Txn{
		Conds:   []meta.Cond{{Key: was.Key, Kind: meta.CondVersion, Version: was.Version}},
		Deletes: [][]byte{pt.Header(row.KindClosed)},
		Puts:    []meta.Put{put},
	})
}

// Markers returns the open or else the closed marker of a partition. A marker of
// another generation yields storeerr.ErrStale.
func (c *Catalog) Markers(ctx context.Context, pt metadb.Partition, generation uint64) (openRow, closedRow *meta.Row, err error) {
	for _, kind := range []byte{row.KindOpen, row.KindClosed} {
		r, err := c.DB.GetIn(ctx, pt, pt.Header(kind))
		if err != nil {
			return nil, nil, err
		}
		if r == nil {
			continue
		}
		var m row.Marker
		if err := row.Decode(r.Key, r.Value, &m); err != nil {
			return nil, nil, err
		}
		if m.Generation != generation {
			return nil, nil, storeerr.ErrStale
		}
		if kind == row.KindOpen {
			return r, nil, nil
		}
		return nil, r, nil
	}
	return nil, nil, nil
}

func MarkerPut(key []byte, generation uint64) (meta.Put, error) {
	value, err := row.Encode(&row.Marker{Format: row.Format, Generation: generation})
	return meta.Put{Key: key, Value: value}, err
}

// dropBucket is the step DROPPING: remove what an empty bucket still has, then
// the directory row.
func (c *Catalog) dropBucket(ctx context.Context, b *Bucket) error {
	for _, pt := range b.Partitions() {
		// Uploads first: no part can be added to one that is gone.
		if err := c.DB.DeleteRows(ctx, pt, row.KindUpload); err != nil {
			return err
		}
		if err := c.SweepParts(ctx, pt, pt.Header(row.KindPart)); err != nil {
			return err
		}
		for _, kind := range []byte{row.KindDone, row.KindCounter, row.KindSubscription, row.KindMark, row.KindClosed} {
			if err := c.DB.DeleteRows(ctx, pt, kind); err != nil {
				return err
			}
		}
	}
	key := row.BucketKey(b.Name)
	txn := &meta.Txn{
		Conds:   []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: b.Version}},
		Deletes: [][]byte{key},
	}
	c.Index.Update(txn, key, TermsOf(b.Row), nil)
	if err := c.DB.Commit(ctx, metadb.DirectoryShard, txn); err != nil {
		return err
	}
	c.Forget(b.Name)
	if c.Dropped != nil {
		c.Dropped(b)
	}
	for _, pt := range b.Partitions() {
		if pt.GuardID != 0 { // an error leaves a few bytes behind
			_ = c.DB.DeleteRange(ctx, pt.Shard, pt.Header(row.KindGuard), row.Successor(pt.Header(row.KindGuard)))
		}
	}
	return nil
}

// Revive is called when a transaction found the open marker of b gone. It
// returns nil if the bucket lives, and the transaction may be tried again, or
// the error that the request ends with.
func (c *Catalog) Revive(ctx context.Context, b *Bucket) error {
	c.Forget(b.Name)
	if err := c.Settle(ctx, b.Name); err != nil {
		return err
	}
	fresh, err := c.LookupFresh(ctx, b.Name)
	if err != nil {
		return err
	}
	if fresh.ID != b.ID {
		// Deleted and made again: what was written belongs to the old one.
		return storeerr.ErrConflict
	}
	return nil
}
