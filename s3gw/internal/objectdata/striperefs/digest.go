package striperefs

import (
	"context"

	"github.com/zeebo/xxh3"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
)

// LayoutDigest changes whenever a partition begins or ends to move. A scan of all shards has seen
// every row if the digest is the same before and after, and settled is true.
func LayoutDigest(ctx context.Context, m meta.Store, shards int) (digest uint64, settled bool, err error) {
	settled = true
	err = New(m).EachBucket(ctx, func(b *catalog.Bucket) error {
		if b.Row.Layout > 0 {
			digest += xxh3.HashSeed(b.ID[:], b.Row.Layout)
		}
		for _, pt := range b.Partitions() {
			settled = settled && !pt.Logged && int(pt.Shard) < shards
		}
		return nil
	})
	return digest, settled, err
}
