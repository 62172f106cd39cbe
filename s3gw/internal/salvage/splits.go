package salvage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/metadb"
	"ashlar/s3gw/internal/rowconv"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/store/row"
)

// addsAtOnce bounds the transactions that add the versions of a stray.
const addsAtOnce = 32

// Adoption says what the forgotten targets of a bucket had. Some of it may have been deleted since.
type Adoption struct {
	Bucket string
	// Versions were found, and Rejected of them could not be added.
	Versions, Rejected int
	// Failure is the first error that left a target unfinished.
	Failure error
}

// RepairSplits precedes RepairBuckets if a journal was damaged, and returns the names of the buckets that it
// changed. Each partition then serves where the record has it, with the objects of its forgotten targets.
func (s *Service) RepairSplits(ctx context.Context, shards int, damaged []ashlar.ShardID) (names []string, adoptions []Adoption, err error) {
	names, err = s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		b, repaired, err := s.reopen(ctx, b, damaged)
		if err != nil || !b.Exists() {
			return repaired, err
		}
		marked, err := s.repairBucket(ctx, b) // a purge may have taken the markers and marks, which Add needs
		result := Adoption{Bucket: b.Name}
		for shard := 0; shard < shards && err == nil; shard++ {
			err = s.adoptStrays(ctx, b, ashlar.ShardID(shard), damaged, &result)
		}
		if result.Versions > 0 || result.Failure != nil {
			adoptions = append(adoptions, result)
		}
		return repaired || marked || result.Versions > result.Rejected, err
	})
	return names, adoptions, err
}

// reopen repeats Reopen for each partition until it finds nothing to do, and returns the bucket as it is then.
func (s *Service) reopen(ctx context.Context, b *catalog.Bucket, damaged []ashlar.ShardID) (_ *catalog.Bucket, reopened bool, err error) {
	for number, attempts := 0, 0; b.Exists() && number < len(b.Layout.Partitions); {
		changed, err := s.Splits.Reopen(ctx, b, b.Partition(number), damaged)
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

// adoptStrays adds to result. A stray that fails is not dismissed, and does not stop the recovery: its next run
// would fail likewise.
func (s *Service) adoptStrays(ctx context.Context, b *catalog.Bucket, shard ashlar.ShardID, damaged []ashlar.ShardID, result *Adoption) error {
	strays, err := s.Splits.Strays(ctx, b, shard)
	if err != nil {
		return err
	}
	for _, stray := range strays {
		before := result.Versions
		if err := s.adoptStray(ctx, b, stray, damaged, result); err != nil {
			result.Failure = cmp.Or(result.Failure, err)
		} else if result.Versions > before {
			if err := s.Splits.Dismiss(ctx, stray); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// adoptStray adds the versions for which the stray is a later place than their partition, if either of them or
// the directory is on a damaged shard. What an earlier place has left may have been deleted since.
func (s *Service) adoptStray(ctx context.Context, b *catalog.Bucket, stray metadb.Place, damaged []ashlar.ShardID, result *Adoption) error {
	eachVersion := func(ctx context.Context, fn func(metadb.Partition, meta.Row) error) error {
		return s.DB.EachRow(ctx, stray.Shard, stray.Header(row.KindObject), func(r *meta.Row) error {
			key, _, _ := row.UserKey(r.Key)
			pt := b.PartitionOf(key)
			affected := slices.Contains(damaged, metadb.DirectoryShard) || slices.Contains(damaged, stray.Shard) || slices.Contains(damaged, pt.Shard)
			if !affected || stray.GuardID <= pt.GuardID {
				return nil
			}
			return fn(pt, *r)
		})
	}
	a := s.NewAdopter()
	err := s.DB.EachRow(ctx, stray.Shard, stray.Header(row.KindManifest), func(r *meta.Row) error { return a.Prepare(ctx, *r) })
	if err == nil && len(a.manifests) > 0 {
		err = eachVersion(ctx, func(pt metadb.Partition, version meta.Row) error { return a.restoreManifest(ctx, stray, pt, version) })
	}
	if err != nil {
		return err
	}
	var rejected atomic.Int64
	var contended atomic.Bool
	adds, ctx := errgroup.WithContext(ctx)
	adds.SetLimit(addsAtOnce)
	err = eachVersion(ctx, func(_ metadb.Partition, version meta.Row) error {
		result.Versions++
		adds.Go(func() error {
			switch err := a.Add(ctx, version); {
			case errors.Is(err, storeerr.ErrContended): // the key's row lacks its manifest; other keys can be added
				contended.Store(true)
			case !errors.Is(err, ErrNotAdopted):
				return err
			}
			rejected.Add(1)
			return nil
		})
		return nil
	})
	err = cmp.Or(adds.Wait(), err)
	result.Rejected += int(rejected.Load())
	if err == nil && contended.Load() {
		return storeerr.ErrContended
	}
	return err
}

// restoreManifest copies the manifest of a stray's version if the partition has that version without it. A gap
// in a purge leaves such rows, and a key whose current row is one cannot be read or written.
func (a *Adopter) restoreManifest(ctx context.Context, stray metadb.Place, pt metadb.Partition, version meta.Row) error {
	m, err := rowconv.DecodeObject(&version)
	if err != nil || len(m.Manifest) == 0 {
		return nil // Add rejects a row that cannot be decoded
	}
	manifest := a.manifests[string(stray.Manifest(m.Manifest))]
	if manifest == nil {
		return nil
	}
	key, _, _ := row.UserKey(version.Key)
	for _, at := range [][]byte{pt.Object(key), pt.OldObject(key, row.VersionID(m.Version))} {
		r, err := a.s.DB.GetIn(ctx, pt, at)
		if err != nil {
			return err
		}
		if r == nil {
			continue
		}
		if own, err := rowconv.DecodeObject(r); err != nil || !bytes.Equal(own.Manifest, m.Manifest) {
			continue
		}
		err = a.s.DB.CommitIn(ctx, pt, &meta.Txn{
			Conds: []meta.Cond{{Key: at, Kind: meta.CondVersion, Version: r.Version}, {Key: pt.Manifest(m.Manifest), Kind: meta.CondAbsent}},
			Puts:  []meta.Put{{Key: pt.Manifest(m.Manifest), Value: manifest.Value}},
		})
		if _, _, needless := metadb.ConditionAt(err); !needless {
			return err
		}
	}
	return nil
}
