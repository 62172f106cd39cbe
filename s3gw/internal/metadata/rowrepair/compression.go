package rowrepair

import (
	"context"
	"errors"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/standby/writegate"
	"ashlar/s3gw/store/row"
)

// RepairCompression notes in the record of each bucket with compressed objects that it has them, and returns
// the names of those whose record was from before. Their compression stays off. It comes after all objects are added.
func (s *Service) RepairCompression(ctx context.Context) (names []string, err error) {
	return s.repairEach(ctx, func(ctx context.Context, b *catalog.Bucket) (bool, error) {
		if !b.Exists() || b.MayHoldCompressed() {
			return false, nil
		}
		repaired, err := s.savesBytes(ctx, b)
		for err == nil && !repaired { // a split that ends meanwhile takes the counters elsewhere
			layout := b.Row.Layout
			if b, err = s.Catalog.Read(ctx, b.Name); err != nil || !b.Exists() || b.Row.Layout == layout {
				return false, err
			}
			repaired, err = s.savesBytes(ctx, b)
		}
		if repaired {
			err = s.Catalog.ChangeAs(ctx, writegate.Pass{Writer: writegate.Recovery}, b.Name, func(now *catalog.Bucket, rec *row.Bucket, _ *meta.Txn) error {
				if now.ID != b.ID {
					return storeerr.ErrNoSuchBucket
				}
				return catalog.AllowCompressed(rec)
			})
		}
		if errors.Is(err, storeerr.ErrNoSuchBucket) { // a client has deleted it meanwhile
			return false, nil
		}
		return repaired && err == nil, err
	})
}

// savesBytes reports whether a partition counts saved bytes. It ignores the guards, because no gateway may be
// there to complete a split that has fenced one.
func (s *Service) savesBytes(ctx context.Context, b *catalog.Bucket) (bool, error) {
	for _, pt := range b.Partitions() {
		r, err := s.DB.Get(ctx, pt.Shard, pt.Counter(row.CountSaved))
		if err != nil {
			return false, err
		}
		if r == nil {
			continue
		}
		if saved, damaged := row.DecodeCounter(r.Key, r.Value); saved != 0 || damaged != nil {
			return true, nil
		}
	}
	return false, nil
}
