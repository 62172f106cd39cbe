package salvage

// If a gap has the purge of a slot, and the slot gets another partition, it has rows of keys that belong elsewhere.
// Listings would show them, no request could delete them, and a lifecycle rule could free the pieces that they share.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/storeerr"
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
	for _, pt := range b.Partitions() {
		if pt.Shard != shard || pt.Slot != slot || pt.GuardID == 0 { // the first partition of a slot follows no purge
			continue
		}
		return a.s.DB.EachRow(ctx, shard, slot.Header(row.KindObject), func(r *meta.Row) error {
			if key, _, ok := row.UserKey(r.Key); !ok || b.PartitionOf(key).Number == pt.Number {
				return nil
			}
			// The counters do not include the row. The guard proves that the slot still has this partition.
			err := a.s.DB.CommitIn(ctx, pt, &meta.Txn{Deletes: [][]byte{r.Key}})
			if err == storeerr.ErrPartitionMoved {
				return nil
			}
			return err
		})
	}
	return nil
}
