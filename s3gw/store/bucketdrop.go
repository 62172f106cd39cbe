package store

import (
	"context"

	"google.golang.org/protobuf/proto"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/store/row"
)

// DeleteBucket deletes an empty bucket; uploads that are open end with it. It
// returns ErrNoSuchBucket, or ErrBucketNotEmpty if the bucket holds objects,
// versions or delete markers. The steps are
// described in package row; whoever meets a deletion that stopped half-way
// carries it on.
func (s *Store) DeleteBucket(ctx context.Context, name string) error {
	return fail("delete bucket", name, s.deleteBucket(meta.WithRemoval(ctx), name, false))
}

// DeleteUnusedBucket is DeleteBucket that also returns ErrBucketNotEmpty for an open upload.
func (s *Store) DeleteUnusedBucket(ctx context.Context, name string) error {
	return fail("delete bucket", name, s.deleteBucket(meta.WithRemoval(ctx), name, true))
}

func (s *Store) deleteBucket(ctx context.Context, name string, spareUploads bool) error {
	for n := range attemptsMax {
		b, err := s.directory(ctx, name)
		switch {
		case err != nil:
			return err
		case b == nil:
			return ErrNoSuchBucket
		case b.rec.State == row.Bucket_DROPPING:
			if err := s.settle(ctx, name); err != nil {
				return err
			}
			return ErrNoSuchBucket
		case b.rec.State != row.Bucket_ACTIVE:
			if err := s.settle(ctx, name); err != nil {
				return err
			}
			continue
		}
		u, err := s.usage(ctx, b)
		if err != nil {
			return err
		}
		if u.Objects > 0 || u.Others > 0 {
			return ErrBucketNotEmpty
		}
		err = s.beginDeletion(ctx, gate.Pass{}, b, spareUploads)
		if _, _, changed := conditionAt(err); changed {
			_ = backoff.Sleep(ctx, n)
			continue
		}
		if err != nil {
			return err
		}
		if err := s.settle(ctx, name); err != nil {
			return err
		}
		after, err := s.directory(ctx, name)
		if err != nil {
			return err
		}
		if after != nil && after.ID == b.ID {
			return ErrBucketNotEmpty
		}
		return nil
	}
	return errContended
}

// beginDeletion records in the directory row whether uploads stop the deletion, because any
// gateway may carry it on.
func (s *Store) beginDeletion(ctx context.Context, pass gate.Pass, b *bucket, spareUploads bool) error {
	rec := proto.CloneOf(b.rec)
	if rec.State = row.Bucket_DELETING; spareUploads {
		rec.SparesUploads = rec.Generation
	}
	txn, err := swapBucketRow(b, rec)
	if err != nil {
		return err
	}
	return s.commitBucket(ctx, pass, b, txn)
}

// moveBucket changes the state in the directory row.
func (s *Store) moveBucket(ctx context.Context, b *bucket, state row.Bucket_State, generation uint64) error {
	rec := proto.CloneOf(b.rec)
	rec.State, rec.Generation = state, generation
	txn, err := swapBucketRow(b, rec)
	if err != nil {
		return err
	}
	return s.commit(ctx, directoryShard, txn)
}

// swapBucketRow returns what writes the directory row by compare-and-set on the version that b was read at.
func swapBucketRow(b *bucket, rec *row.Bucket) (*meta.Txn, error) {
	key := row.BucketKey(b.Name)
	txn := &meta.Txn{Conds: []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: b.version}}}
	value, err := row.Encode(rec)
	txn.Puts = []meta.Put{{Key: key, Value: value}}
	return txn, err
}

// settle carries a deletion that is under way to one of its ends: the bucket
// is active again, or it is gone.
func (s *Store) settle(ctx context.Context, name string) error {
	ctx = audit.Without(ctx) // the deletion was recorded when it began
	for n := range attemptsMax {
		b, err := s.directory(ctx, name)
		if err != nil {
			return err
		}
		if b == nil || b.rec.State == row.Bucket_ACTIVE {
			return nil
		}
		switch b.rec.State {
		case row.Bucket_DELETING:
			err = s.closeSlots(ctx, b)
		case row.Bucket_REOPENING:
			err = s.reopenSlots(ctx, b)
		case row.Bucket_DROPPING:
			err = s.dropBucket(ctx, b)
		}
		if _, _, changed := conditionAt(err); changed || err == errStale || err == ErrRelocated {
			// Somebody else is at it too: look again.
			if backoff.Sleep(ctx, n) != nil {
				return ashlar.E("store: settle bucket", name, ashlar.Unavailable, ctx.Err())
			}
			continue
		}
		if err != nil {
			return err
		}
	}
	return errContended
}

// closeSlots is the step DELETING: close every slot, or find one in use.
func (s *Store) closeSlots(ctx context.Context, b *bucket) error {
	for _, sl := range b.slots() {
		empty, err := s.closeSlot(ctx, sl, b.rec.Generation, b.rec.SparesUploads == b.rec.Generation)
		if err != nil {
			return err
		}
		if !empty {
			return s.moveBucket(ctx, b, row.Bucket_REOPENING, b.rec.Generation)
		}
	}
	return s.moveBucket(ctx, b, row.Bucket_DROPPING, b.rec.Generation)
}

// closeSlot closes one slot and reports whether it is closed. False means
// that it holds something. errStale means that the step is over.
func (s *Store) closeSlot(ctx context.Context, sl slot, generation uint64, spareUploads bool) (bool, error) {
	openRow, closedRow, err := s.markers(ctx, sl, generation)
	if err != nil {
		return false, err
	}
	if openRow == nil {
		if closedRow == nil {
			return false, errStale
		}
		return true, nil
	}
	put, err := markerPut(sl.Header(row.KindClosed), generation)
	if err != nil {
		return false, err
	}
	txn := &meta.Txn{
		Conds: []meta.Cond{
			{Key: sl.Header(row.KindOpen), Kind: meta.CondVersion, Version: openRow.Version},
			{Key: sl.Counter(row.CountObjects), Kind: meta.CondZero},
			{Key: sl.Counter(row.CountOthers), Kind: meta.CondZero},
		},
		Puts:    []meta.Put{put},
		Deletes: [][]byte{sl.Header(row.KindOpen)},
	}
	if spareUploads {
		txn.Conds = append(txn.Conds, meta.Cond{Key: sl.Counter(row.CountUploads), Kind: meta.CondZero})
	}
	err = s.commitIn(ctx, sl, txn)
	if at, _, refused := conditionAt(err); refused && at > 0 {
		return false, nil
	}
	return err == nil, err
}

// reopenSlots is the step REOPENING: give every slot an open marker of the
// next generation, then make the bucket active.
func (s *Store) reopenSlots(ctx context.Context, b *bucket) error {
	for _, sl := range b.slots() {
		if err := s.reopenSlot(ctx, sl, b.rec.Generation); err != nil {
			return err
		}
	}
	return s.moveBucket(ctx, b, row.Bucket_ACTIVE, b.rec.Generation+1)
}

func (s *Store) reopenSlot(ctx context.Context, sl slot, generation uint64) error {
	openRow, closedRow, err := s.markers(ctx, sl, generation)
	if err == errStale {
		// It may be open already, in the next generation.
		openRow, _, err = s.markers(ctx, sl, generation+1)
		if err == nil && openRow == nil {
			err = errStale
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
		return errStale
	}
	put, err := markerPut(sl.Header(row.KindOpen), generation+1)
	if err != nil {
		return err
	}
	return s.commitIn(ctx, sl, &meta.Txn{
		Conds:   []meta.Cond{{Key: was.Key, Kind: meta.CondVersion, Version: was.Version}},
		Deletes: [][]byte{sl.Header(row.KindClosed)},
		Puts:    []meta.Put{put},
	})
}

// markers returns the open or else the closed marker of a slot. A marker of
// another generation yields errStale.
func (s *Store) markers(ctx context.Context, sl slot, generation uint64) (openRow, closedRow *meta.Row, err error) {
	for _, kind := range []byte{row.KindOpen, row.KindClosed} {
		r, err := s.getIn(ctx, sl, sl.Header(kind))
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
			return nil, nil, errStale
		}
		if kind == row.KindOpen {
			return r, nil, nil
		}
		return nil, r, nil
	}
	return nil, nil, nil
}

func markerPut(key []byte, generation uint64) (meta.Put, error) {
	value, err := row.Encode(&row.Marker{Format: row.Format, Generation: generation})
	return meta.Put{Key: key, Value: value}, err
}

// dropBucket is the step DROPPING: remove what an empty bucket still has, then
// the directory row.
func (s *Store) dropBucket(ctx context.Context, b *bucket) error {
	for _, sl := range b.slots() {
		// Uploads first: no part can be added to one that is gone.
		if err := s.deleteRows(ctx, sl, row.KindUpload); err != nil {
			return err
		}
		if err := s.sweepParts(ctx, sl, sl.Header(row.KindPart)); err != nil {
			return err
		}
		for _, kind := range []byte{row.KindDone, row.KindCounter, row.KindSubscription, row.KindMark, row.KindClosed} {
			if err := s.deleteRows(ctx, sl, kind); err != nil {
				return err
			}
		}
	}
	key := row.BucketKey(b.Name)
	txn := &meta.Txn{
		Conds:   []meta.Cond{{Key: key, Kind: meta.CondVersion, Version: b.version}},
		Deletes: [][]byte{key},
	}
	s.index.Update(txn, key, termsOf(b.rec), nil)
	if err := s.commit(ctx, directoryShard, txn); err != nil {
		return err
	}
	s.buckets.drop(b.Name)
	s.shrank(b)
	for _, sl := range b.slots() {
		if sl.guard != 0 { // an error leaves a few bytes behind
			_ = s.deleteRange(ctx, sl.shard, sl.Header(row.KindGuard), row.Successor(sl.Header(row.KindGuard)))
		}
	}
	return nil
}

// deleteRows deletes all rows of a kind in a slot, a page at a time.
func (s *Store) deleteRows(ctx context.Context, sl slot, kind byte) error {
	req := meta.ScanRequest{Start: sl.Header(kind), End: row.Successor(sl.Header(kind)), Limit: sweepRows, KeysOnly: true}
	for page, err := range s.in(sl).Pages(ctx, req) {
		if len(page.Rows) > 0 {
			err = s.commitIn(ctx, sl, deletionOf(page.Rows))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func deletionOf(rows []meta.Row) *meta.Txn {
	txn := &meta.Txn{}
	for _, r := range rows {
		txn.Deletes = append(txn.Deletes, r.Key)
	}
	return txn
}

func (s *Store) deleteRange(ctx context.Context, shard ashlar.ShardID, start, end []byte) error {
	for page, err := range s.on(shard).Pages(ctx, meta.ScanRequest{Start: start, End: end, Limit: sweepRows, KeysOnly: true}) {
		if err == nil && len(page.Rows) > 0 {
			err = s.commit(ctx, shard, deletionOf(page.Rows))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// revive is called when a transaction found the open marker of b gone. It
// returns nil if the bucket lives, and the transaction may be tried again, or
// the error that the request ends with.
func (s *Store) revive(ctx context.Context, b *bucket) error {
	s.buckets.drop(b.Name)
	if err := s.settle(ctx, b.Name); err != nil {
		return err
	}
	fresh, err := s.lookupFresh(ctx, b.Name)
	if err != nil {
		return err
	}
	if fresh.ID != b.ID {
		// Deleted and made again: what was written belongs to the old one.
		return ErrConflict
	}
	return nil
}
