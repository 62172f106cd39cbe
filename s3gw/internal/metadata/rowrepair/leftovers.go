package rowrepair

// A slot has rows of keys that belong elsewhere if it got another partition, and a gap has its purge or the directory
// has forgotten that. Listings would show them, and no request could delete them. They free no piece, because
// requests, lifecycle rules and rewrites all find a key through the bucket's record.

import (
	"context"
	"maps"
	"slices"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// RemoveLeftovers deletes the object rows of other partitions' keys from a slot, if the bucket's record names it.
// It frees no piece. The caller must have added those of the versions that their own partitions lack.
func (a *Adopter) RemoveLeftovers(ctx context.Context, shard ashlar.ShardID, slot row.Slot) error {
	name, err := a.references.Name(ctx, slot.Bucket)
	if err != nil || name == "" {
		return err
	}
	b, err := a.s.Catalog.Read(ctx, name)
	if err != nil || !b.Exists() || b.ID != slot.Bucket {
		return err
	}
	pt, named := partitionIn(b, shard, slot)
	if !named || pt.GuardID == 0 { // the first partition of a slot follows no purge
		return nil
	}
	return a.s.eachForeignRow(ctx, b, pt, func(r *meta.Row) error { return a.s.removeRow(ctx, pt, r, false) })
}

// partitionIn returns the partition that a bucket's record has in a slot.
func partitionIn(b *catalog.Bucket, shard ashlar.ShardID, slot row.Slot) (pt metadb.Partition, named bool) {
	for _, pt := range b.Partitions() {
		if pt.Shard == shard && pt.Slot == slot {
			return pt, true
		}
	}
	return pt, false
}

// eachForeignRow calls fn for the object rows in the slot of a partition whose keys belong to another.
func (s *Service) eachForeignRow(ctx context.Context, b *catalog.Bucket, pt metadb.Partition, fn func(*meta.Row) error) error {
	return s.DB.EachRow(ctx, pt.Shard, pt.Header(row.KindObject), func(r *meta.Row) error {
		if key, _, ok := row.UserKey(r.Key); !ok || b.PartitionOf(key).Number == pt.Number {
			return nil
		}
		return fn(r)
	})
}

// removeRow deletes such a row. Counted says that the partition's counters include it.
func (s *Service) removeRow(ctx context.Context, pt metadb.Partition, r *meta.Row, counted bool) error {
	txn := &meta.Txn{Deletes: [][]byte{r.Key}}
	if counted {
		m, err := rowconv.DecodeObject(r)
		if err != nil {
			return err
		}
		_, suffix, _ := row.UserKey(r.Key)
		counts := map[byte]int64{}
		rowconv.CountVersion(counts, m, len(suffix) == 1, -1)
		for _, counter := range slices.Sorted(maps.Keys(counts)) {
			txn.Adds = append(txn.Adds, meta.Add{Key: pt.Counter(counter), Delta: counts[counter]})
		}
	}
	err := s.DB.CommitIn(ctx, pt, txn) // the guard proves that the slot still has this partition
	if err == storeerr.ErrPartitionMoved {
		return nil
	}
	return err
}
