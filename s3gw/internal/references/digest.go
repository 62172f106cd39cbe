package references

import (
	"context"

	"github.com/zeebo/xxh3"

	"ashlar/daemon/meta"
)

// LayoutDigest changes whenever a partition begins or ends to move. A scan of all shards has seen
// every row if the digest is the same before and after, and settled is true.
func LayoutDigest(ctx context.Context, m meta.Store, shards int) (digest uint64, settled bool, err error) {
	buckets, err := New(m).Directory(ctx)
	settled = true
	for id, b := range buckets {
		if b.Row.Layout > 0 {
			digest += xxh3.HashSeed(id[:], b.Row.Layout)
		}
		for _, pt := range b.Partitions() {
			settled = settled && !pt.Logged && int(pt.Shard) < shards
		}
	}
	return digest, settled, err
}
