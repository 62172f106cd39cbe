package salvage

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/metadb"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/store/row"
)

// addsAtOnce bounds the transactions that add the versions of a stray.
const addsAtOnce = 32

// RepairSplits precedes RepairBuckets if a journal was damaged, and returns the names of the buckets that it
// changed. Each partition then serves where the record has it, with the objects of its forgotten targets.
func (s *Service) RepairSplits(ctx context.Context, shards int) (names []string, err error) {
	return s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		b, repaired, err := s.reopen(ctx, b)
		if err != nil || !b.Exists() {
			return repaired, err
		}
		marked, err := s.repairBucket(ctx, b) // a purge may have taken the markers and marks, which Add needs
		repaired = repaired || marked
		for shard := 0; shard < shards && err == nil; shard++ {
			var found bool
			found, err = s.adoptStrays(ctx, b, ashlar.ShardID(shard))
			repaired = repaired || found
		}
		return repaired, err
	})
}

// reopen repeats Reopen for each partition until it finds nothing to do, and returns the bucket as it is then.
func (s *Service) reopen(ctx context.Context, b *catalog.Bucket) (_ *catalog.Bucket, reopened bool, err error) {
	for number, attempts := 0, 0; b.Exists() && number < len(b.Layout.Partitions); {
		changed, err := s.Splits.Reopen(ctx, b, b.Partition(number))
		_, _, overtaken := metadb.ConditionAt(err)
		switch {
		case overtaken:
			_ = metadb.Backoff.Sleep(ctx, attempts)
		case err != nil:
			return b, reopened, err
		case changed:
			reopened = true
		default:
			number, attempts = number+1, 0
			continue
		}
		if attempts++; attempts == metadb.AttemptsMax {
			return b, reopened, storeerr.ErrContended
		}
		if b, err = s.Catalog.Read(ctx, b.Name); err != nil {
			return b, reopened, err
		}
	}
	return b, reopened, nil
}

func (s *Service) adoptStrays(ctx context.Context, b *catalog.Bucket, shard ashlar.ShardID) (found bool, err error) {
	strays, err := s.Splits.Strays(ctx, b, shard)
	for _, stray := range strays {
		var some bool
		if some, err = s.adoptStray(ctx, b, stray); some && err == nil {
			found, err = true, s.Splits.Dismiss(ctx, stray)
		}
		if err != nil {
			break
		}
	}
	return found, err
}

// adoptStray adds the versions for which the stray is a later place than their partition, and reports whether
// there are any. What an earlier place has left may have been deleted since.
func (s *Service) adoptStray(ctx context.Context, b *catalog.Bucket, stray metadb.Place) (found bool, err error) {
	a := s.NewAdopter()
	err = s.DB.EachRow(ctx, stray.Shard, stray.Header(row.KindManifest), func(r *meta.Row) error { return a.Prepare(ctx, *r) })
	if err != nil {
		return false, err
	}
	adds, ctx := errgroup.WithContext(ctx)
	adds.SetLimit(addsAtOnce)
	err = s.DB.EachRow(ctx, stray.Shard, stray.Header(row.KindObject), func(r *meta.Row) error {
		if key, _, _ := row.UserKey(r.Key); stray.GuardID <= b.PartitionOf(key).GuardID {
			return nil
		}
		found = true
		version := *r
		adds.Go(func() error {
			if err := a.Add(ctx, version); !errors.Is(err, ErrNotAdopted) { // otherwise the data check names its pieces
				return err
			}
			return nil
		})
		return nil
	})
	if failure := adds.Wait(); failure != nil {
		err = failure
	}
	return found, err
}
