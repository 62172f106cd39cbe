package striperefs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// oldestPartitions has, for each shard, the partition of the oldest bucket that is there under guard 0.
// That guard also holds on a shard that was lost and added empty, so only a missing marker shows the loss. All
// partitions from before the loss lack theirs, so one read for each shard is enough. A standby is an exception:
// it copies the time of a bucket's creation, so the oldest bucket may have arrived after the loss.
type oldestPartitions map[ashlar.ShardID]bucketPartition

type bucketPartition struct {
	bucket *catalog.Bucket
	number int
}

func (o oldestPartitions) add(b *catalog.Bucket, number int) {
	pt := b.Partition(number)
	if pt.GuardID != 0 || !b.Exists() {
		return
	}
	if oldest, ok := o[pt.Shard]; !ok || b.Row.CreatedNs < oldest.bucket.Row.CreatedNs {
		o[pt.Shard] = bucketPartition{b, number}
	}
}

var errLostMarker = errors.New(health.CheckMisplaced + ": run `ashlar recover`")

// checkMarkers fails if one of the partitions rejects writes because its shard has lost it.
func (r *Finder) checkMarkers(ctx context.Context, oldest oldestPartitions) error {
	c := catalog.New(metadb.New(r.Meta, nil, nil, nil))
	for _, shard := range slices.Sorted(maps.Keys(oldest)) {
		p := oldest[shard]
		lost, err := c.HasLostMarker(ctx, p.bucket, p.bucket.Partition(p.number))
		if lost {
			err = ashlar.E("store: partition", p.bucket.Name, ashlar.Unavailable, errLostMarker)
		}
		if err != nil {
			return fmt.Errorf(health.CheckShard+"%d cannot be read: %w", shard, err)
		}
	}
	return nil
}
