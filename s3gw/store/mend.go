package store

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// MendBuckets makes the partitions of all buckets agree with the buckets' records, and returns the
// names of those that did not. A recovery brings each shard back as of another moment. A partition
// without its marker would reject writes, and one without its marks would overwrite versions.
//
// It only opens partitions, adds protection and stops lifecycle rules, and may run beside gateways.
func MendBuckets(ctx context.Context, m meta.Store) (names []string, err error) {
	s := New(m, nil, nil, Options{})
	for r, err := range s.on(directoryShard).Rows(ctx, under([]byte{row.KindBucket}, directoryScan)) {
		if err != nil {
			return names, err
		}
		b, err := decodeBucket(string(r.Key[1:]), &r)
		if err != nil {
			continue // no request can use it either
		}
		mended, err := s.mendBucket(ctx, b)
		if mended {
			names = append(names, b.Name)
		}
		if err != nil {
			return names, fail("mend bucket", b.Name, err)
		}
	}
	return names, nil
}

func (s *Store) mendBucket(ctx context.Context, b *bucket) (mended bool, err error) {
	for n := range attemptsMax {
		if !b.exists() {
			return mended, nil
		}
		for _, sl := range b.slots() {
			var did bool
			if did, err = s.mendSlot(ctx, b, sl); err == ErrRelocated {
				did, err = s.mendGuard(ctx, b, sl)
			}
			if err != nil {
				break
			}
			mended = mended || did
		}
		if _, _, changed := conditionAt(err); !changed && err != errStale {
			return mended, err
		}
		_ = backoff.Sleep(ctx, n)
		if b, err = s.directory(ctx, b.Name); err != nil {
			return mended, err
		}
	}
	return mended, errContended
}

// mendGuard is mendSlot for a partition whose guard does not hold. It restores the guard only if
// the shard has lost the arrival of the partition, not if the partition has left.
func (s *Store) mendGuard(ctx context.Context, b *bucket, sl slot) (bool, error) {
	used, err := s.get(ctx, sl.shard, sl.Guard(0))
	if err != nil || sl.guard == 0 {
		return false, err
	}
	progress, err := s.get(ctx, sl.shard, sl.Copy(sl.guard))
	var p row.Copy
	if progress != nil {
		err = row.Decode(progress.Key, progress.Value, &p)
	}
	if err != nil || p.Stage == row.Copy_CLOSED || progress == nil && used != nil {
		return false, err
	}
	running, err := s.relocationsOf(ctx, b.ID)
	for _, j := range running {
		switch {
		case err != nil || int(j.Number) != sl.number:
		case j.Phase == row.Relocation_SWITCHING:
			return false, nil
		case j.Phase == row.Relocation_COPYING: // its redo log starts over
			err = j.enterPhase(ctx, b, row.Relocation_CANCELLING)
		}
	}
	if err != nil {
		return false, err
	}
	if p.Stage != row.Copy_COUNTING {
		p.Cursor = nil
	}
	counted := &batch{adds: map[byte]int64{}}
	for progress != nil && p.Stage != row.Copy_FOLLOWING { // not all its rows were counted yet
		if err := (&copier{s: s, to: sl}).count(ctx, counted, &p); err != nil {
			return false, err
		}
	}
	var adds []meta.Add
	for counter, n := range counted.adds {
		adds = append(adds, meta.Add{Key: sl.Counter(counter), Delta: n})
	}
	closed, err := row.Encode(&row.Copy{Format: row.Format, Stage: row.Copy_CLOSED, Cursor: []byte(incompleteCopy)})
	if err == nil {
		err = s.commit(ctx, sl.shard, &meta.Txn{Adds: adds, Puts: []meta.Put{
			{Key: sl.Guard(0), Value: guardValue(false)}, {Key: sl.Guard(sl.guard), Value: guardValue(sl.logged)}, {Key: sl.Copy(sl.guard), Value: closed},
		}})
	}
	if err == nil {
		_, err = s.mendSlot(ctx, b, sl)
	}
	return err == nil, err
}

// mendSlot returns errStale or a condition's error if somebody else is changing the bucket.
func (s *Store) mendSlot(ctx context.Context, b *bucket, sl slot) (bool, error) {
	state, generation, txn := b.rec.State, b.rec.Generation, &meta.Txn{}
	fits := false
	for _, kind := range []byte{row.KindOpen, row.KindClosed} {
		r, err := s.getIn(ctx, sl, sl.Header(kind))
		if err != nil {
			return false, err
		}
		if r == nil {
			txn.Conds = append(txn.Conds, meta.Cond{Key: sl.Header(kind), Kind: meta.CondAbsent})
			continue
		}
		txn.Conds = append(txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
		var m row.Marker
		if err := row.Decode(r.Key, r.Value, &m); err != nil {
			return false, err
		}
		open := kind == row.KindOpen
		fits = fits || m.Generation == generation && (open || state != row.Bucket_ACTIVE) ||
			m.Generation == generation+1 && open && state == row.Bucket_REOPENING
	}
	if !fits {
		put, err := markerPut(sl.Header(row.KindOpen), generation)
		if err != nil {
			return false, err
		}
		txn.Puts, txn.Deletes = []meta.Put{put}, [][]byte{sl.Header(row.KindClosed)}
	}
	if b.rec.Versioning != row.Bucket_NEVER {
		mark, err := row.Encode(&row.Mark{Format: row.Format})
		if err != nil {
			return false, err
		}
		for _, put := range marksOf(sl, b.rec.Versioning, mark) {
			if r, err := s.getIn(ctx, sl, put.Key); err != nil {
				return false, err
			} else if r == nil {
				txn.Puts = append(txn.Puts, put)
			}
		}
	}
	differs, err := s.mendRules(ctx, b, sl, txn)
	if err != nil || len(txn.Puts) == 0 {
		return differs, err
	}
	fresh, err := s.directory(ctx, b.Name)
	if err == nil && (fresh == nil || fresh.version != b.version) {
		err = errStale
	}
	if err == nil {
		err = s.commitIn(ctx, sl, txn)
	}
	return err == nil, err
}

// mendRules reports whether a partition has other lifecycle rules than the record, and lets txn
// remove those that the record lacks. It adds none: the record may be the older of the two, and
// a rule that was withdrawn must not delete again.
func (s *Store) mendRules(ctx context.Context, b *bucket, sl slot, txn *meta.Txn) (differs bool, err error) {
	r, err := s.getIn(ctx, sl, sl.Mark(row.MarkRules))
	var m row.LifecycleMark
	if r != nil {
		err = row.Decode(r.Key, r.Value, &m)
	}
	if err != nil {
		return false, err
	}
	// Releases encode the same rules differently.
	has, wanted := rowLifecycle(lifecycleConfig(m.Lifecycle)), rowLifecycle(b.life)
	count := len(has.GetRules())
	if differs = count+len(wanted.GetRules()) > 0 && !proto.Equal(has, wanted); !differs || count == 0 {
		return differs, nil
	}
	has.Rules = slices.DeleteFunc(has.Rules, func(rule *row.LifecycleRule) bool {
		return !slices.ContainsFunc(wanted.GetRules(), func(w *row.LifecycleRule) bool { return proto.Equal(rule, w) })
	})
	if len(has.Rules) == count {
		return true, nil
	}
	if m.Lifecycle = has; len(has.Rules) == 0 {
		m.Lifecycle = nil
	}
	txn.Conds = append(txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
	return true, putRules(txn, sl, &m)
}
