package rowrepair

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// RepairBuckets makes the partitions of all buckets agree with the buckets' records, and returns the
// names of those that did not. A recovery brings each shard back as of another moment. A partition
// without its marker would reject writes, and one without its marks would overwrite versions.
//
// It only opens partitions, adds protection and stops lifecycle rules, and may run beside gateways.
func (s *Service) RepairBuckets(ctx context.Context) (names []string, err error) {
	return s.repairEach(ctx, s.repairBucket)
}

// Closed returns the names of the buckets that need RepairBuckets because a partition has lost its open marker.
// It changes nothing.
func (a *Adopter) Closed(ctx context.Context) (names []string, err error) {
	s := a.s
	return s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		for _, pt := range b.Partitions() {
			if lost, err := s.Catalog.HasLostMarker(ctx, b, pt); lost || err != nil {
				return lost, err
			}
		}
		return false, nil
	})
}

// bucketsAtOnce are repaired at the same time. Each takes a dozen calls, one after the other.
const bucketsAtOnce = 64

// repairEach returns the sorted names of the buckets for which repair reports a change. An error ends it,
// but cancels no repair that has begun: a repetition would not report its change.
func (s *Service) repairEach(ctx context.Context, repair func(context.Context, *catalog.Bucket) (bool, error)) (names []string, err error) {
	var mu sync.Mutex
	repairs, untilFailure := errgroup.WithContext(ctx)
	repairs.SetLimit(bucketsAtOnce)
	for r, unread := range s.DB.On(metadb.DirectoryShard).Rows(ctx, metadb.Under([]byte{row.KindBucket}, catalog.DirectoryScan)) {
		if err = cmp.Or(unread, untilFailure.Err()); err != nil {
			break
		}
		b, err := catalog.Decode(string(r.Key[1:]), &r)
		if err != nil {
			continue // no request can use it either
		}
		repairs.Go(func() error {
			repaired, err := repair(ctx, b)
			if repaired {
				mu.Lock()
				defer mu.Unlock()
				names = append(names, b.Name)
			}
			return storeerr.Wrap("mend bucket", b.Name, err)
		})
	}
	err = cmp.Or(repairs.Wait(), err)
	slices.Sort(names)
	return names, err
}

func (s *Service) repairBucket(ctx context.Context, b *catalog.Bucket) (repaired bool, err error) {
	for n := range metadb.AttemptsMax {
		if !b.Exists() {
			return repaired, nil
		}
		for _, pt := range b.Partitions() {
			var did bool
			if did, err = s.repairPartition(ctx, b, pt); err == storeerr.ErrPartitionMoved {
				did, err = s.repairGuard(ctx, b, pt)
			}
			if err != nil {
				break
			}
			repaired = repaired || did
		}
		if _, _, changed := metadb.ConditionAt(err); !changed && err != storeerr.ErrStale {
			return repaired, err
		}
		_ = metadb.Backoff.Sleep(ctx, n)
		if b, err = s.Catalog.Read(ctx, b.Name); err != nil {
			return repaired, err
		}
	}
	return repaired, storeerr.ErrContended
}

// repairGuard is repairPartition for a partition whose guard does not hold.
func (s *Service) repairGuard(ctx context.Context, b *catalog.Bucket, pt metadb.Partition) (bool, error) {
	restored, err := s.Splits.RestoreGuard(ctx, b, pt)
	if !restored {
		return false, err
	}
	_, err = s.repairPartition(ctx, b, pt)
	return err == nil, err
}

// repairPartition returns storeerr.ErrStale or a condition's error if somebody else is changing the bucket.
func (s *Service) repairPartition(ctx context.Context, b *catalog.Bucket, pt metadb.Partition) (bool, error) {
	state, generation, txn := b.Row.State, b.Row.Generation, &meta.Txn{}
	fits := false
	for _, kind := range []byte{row.KindOpen, row.KindClosed} {
		r, err := s.DB.GetIn(ctx, pt, pt.Header(kind))
		if err != nil {
			return false, err
		}
		if r == nil {
			txn.Conds = append(txn.Conds, meta.Cond{Key: pt.Header(kind), Kind: meta.CondAbsent})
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
		put, err := catalog.MarkerPut(pt.Header(row.KindOpen), generation)
		if err != nil {
			return false, err
		}
		txn.Puts, txn.Deletes = []meta.Put{put}, [][]byte{pt.Header(row.KindClosed)}
		if err := s.repairPairing(ctx, b, pt, txn); err != nil {
			return false, err
		}
	}
	if b.Row.Versioning != row.Bucket_NEVER {
		mark, err := row.Encode(&row.Mark{Format: row.Format})
		if err != nil {
			return false, err
		}
		for _, put := range catalog.VersioningMarks(pt, b.Row.Versioning, mark) {
			if r, err := s.DB.GetIn(ctx, pt, put.Key); err != nil {
				return false, err
			} else if r == nil {
				txn.Puts = append(txn.Puts, put)
			}
		}
	}
	differs, err := s.repairRules(ctx, b, pt, txn)
	if err != nil || len(txn.Puts) == 0 {
		return differs, err
	}
	fresh, err := s.Catalog.Read(ctx, b.Name)
	if err == nil && (fresh == nil || fresh.Version != b.Version) {
		err = storeerr.ErrStale
	}
	if err == nil {
		err = s.DB.CommitIn(ctx, pt, txn)
	}
	return err == nil, err
}

// repairPairing lets txn mark a partition that has lost its rules as one of a paired site. Otherwise its writes
// would bypass the site's gate, and never reach the standby.
func (s *Service) repairPairing(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, txn *meta.Txn) error {
	gate, err := s.Catalog.Gates.Read(ctx, metadb.DirectoryShard)
	if err != nil || !gate.Paired() || b.Local() {
		return err
	}
	rules, err := s.DB.GetIn(ctx, pt, pt.Mark(row.MarkRules))
	if err != nil || rules != nil {
		return err
	}
	txn.Conds = append(txn.Conds, meta.Cond{Key: pt.Mark(row.MarkRules), Kind: meta.CondAbsent})
	return catalog.PutRules(txn, pt, &row.LifecycleMark{Bucket: b.Name, Owner: b.Owner, Paired: true})
}

// repairRules reports whether a partition has other lifecycle rules than the record, and lets txn
// remove those that the record lacks. It adds none: the record may be the older of the two, and
// a rule that was withdrawn must not delete again.
func (s *Service) repairRules(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, txn *meta.Txn) (differs bool, err error) {
	r, err := s.DB.GetIn(ctx, pt, pt.Mark(row.MarkRules))
	var m row.LifecycleMark
	if r != nil {
		err = row.Decode(r.Key, r.Value, &m)
	}
	if err != nil {
		return false, err
	}
	// Releases encode the same rules differently.
	has, wanted := rowconv.RowLifecycle(rowconv.LifecycleConfig(m.Lifecycle)), rowconv.RowLifecycle(b.Lifecycle)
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
	m.Lifecycle = has
	if len(has.Rules) == 0 {
		m.Lifecycle = nil
	}
	txn.Conds = append(txn.Conds, meta.Cond{Key: r.Key, Kind: meta.CondVersion, Version: r.Version})
	return true, catalog.PutRules(txn, pt, &m)
}
