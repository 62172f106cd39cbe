package striperefs

// A partition that is where it was created has guard 0. That guard also holds on a shard that was lost and added
// empty, so only a missing marker shows the loss. A read for each partition would be slow, and a list of them large.
// So the partitions are compared with a scan of the markers by sums of hashes, and read only where those differ.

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
	"ashlar/s3gw/store/row"
)

const (
	// markerCells gives a markerBalance 1 MiB.
	markerCells = 1 << 17
	// markerRows is the length of a page of markers.
	markerRows = 1000
)

// markerBalance adds the hash of each partition's slot to a cell, and subtracts that of each open marker. A partition
// whose cell ends at 0 has its marker. Other cells prove no loss: a bucket may have been created, split or deleted.
type markerBalance struct {
	cells  [markerCells]uint64
	shards map[ashlar.ShardID]bool // those of the partitions
}

func newMarkerBalance() *markerBalance { return &markerBalance{shards: map[ashlar.ShardID]bool{}} }

// addPartition must be called for all partitions of a shard, or for none.
func (m *markerBalance) addPartition(pt metadb.Partition) {
	hash := slotHash(pt.Shard, pt.Slot)
	m.cells[hash%markerCells] += hash
	m.shards[pt.Shard] = true
}

func (m *markerBalance) subtractMarker(shard ashlar.ShardID, slot row.Slot) {
	hash := slotHash(shard, slot)
	m.cells[hash%markerCells] -= hash
}

func (m *markerBalance) mayLackMarker(pt metadb.Partition) bool {
	return m.shards[pt.Shard] && m.cells[slotHash(pt.Shard, pt.Slot)%markerCells] != 0
}

func (m *markerBalance) isEven() bool {
	return !slices.ContainsFunc(m.cells[:], func(sum uint64) bool { return sum != 0 })
}

var errLostMarker = errors.New(health.CheckMisplaced + ": run `ashlar recover`")

// checkMarkers fails if a partition of the balance rejects writes because its shard has lost it.
func (r *Finder) checkMarkers(ctx context.Context, balance *markerBalance) error {
	req := metadb.Under([]byte{row.KindOpen}, markerRows)
	req.KeysOnly = true
	for _, shard := range slices.Sorted(maps.Keys(balance.shards)) {
		for marker, err := range r.scanner(shard).Rows(ctx, req) {
			if err != nil {
				return unreadableShard(shard, err)
			}
			if slot, _, ok := row.CutHeader(marker.Key); ok {
				balance.subtractMarker(shard, slot)
			}
		}
	}
	if balance.isEven() {
		return nil
	}
	c := catalog.New(metadb.New(r.Meta, nil, nil, nil))
	return r.EachBucket(ctx, func(b *catalog.Bucket) error {
		for _, pt := range b.Partitions() {
			if pt.GuardID != 0 || !balance.mayLackMarker(pt) { // the walk tests other guards
				continue
			}
			lost, err := c.HasLostMarker(ctx, b, pt)
			if lost {
				err = ashlar.E("store: partition", b.Name, ashlar.Unavailable, errLostMarker)
			}
			if err != nil {
				return unreadableShard(pt.Shard, err)
			}
		}
		return nil
	})
}

func unreadableShard(shard ashlar.ShardID, err error) error {
	return fmt.Errorf(health.CheckShard+"%d cannot be read: %w", shard, err)
}
