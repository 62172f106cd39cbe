package stripeio

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Bounds of the store's own work.
const (
	// discardTimeout bounds the removal of the stripes of a failed upload.
	discardTimeout = 30 * time.Second
	// discardsMax bounds the removals that run at one time; beyond it they are
	// left to the trash worker.
	discardsMax = 64
)

// Release is called when the commit that was to refer to the extents failed:
// it removes them, unless they may be referred to after all.
func (s *Service) Release(ctx context.Context, b *catalog.Bucket, key string, extents []ashlar.Extent, err error) {
	var unknown *metadb.UnknownError
	if errors.As(err, &unknown) {
		s.Unknown.Add(1)
		s.DB.Log.Warn("store: the outcome of a commit is unknown; its stripes are left in place",
			"bucket", b.Name, "key", key, "error", err)
		return
	}
	s.Discard(ctx, b, key, extents)
}

// Discard removes extents that nothing refers to. It does so in the
// background; where it cannot, the trash list of the key's shard gets them.
func (s *Service) Discard(ctx context.Context, b *catalog.Bucket, key string, extents []ashlar.Extent) {
	if len(extents) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	select {
	case s.discards <- struct{}{}:
	default:
		defer cancel()
		s.discardLater(ctx, b, key, extents)
		return
	}
	s.background.Go(func() {
		defer func() { cancel(); <-s.discards }()
		remove, done := context.WithTimeout(ctx, discardTimeout/2)
		defer done()
		if err := s.DeleteStripes(remove, b.ID, key, extents); err != nil {
			s.discardLater(ctx, b, key, extents)
			return
		}
		s.Discarded.Add(1)
	})
}

func (s *Service) discardLater(ctx context.Context, b *catalog.Bucket, key string, extents []ashlar.Extent) {
	pt := b.PartitionOf(key)
	txn := &meta.Txn{}
	err := metadb.Trash(txn, pt, key, extents, s.DB.Now())
	if err == nil {
		err = s.DB.Commit(ctx, pt.Shard, txn) // the trash of any shard will do
	}
	if err != nil {
		s.Orphaned.Add(1)
		s.DB.Log.Warn("store: the stripes of a failed upload could not be removed",
			"bucket", b.Name, "key", key, "error", err)
		return
	}
	s.Discarded.Add(1)
}
