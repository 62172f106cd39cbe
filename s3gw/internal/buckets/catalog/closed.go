package catalog

import (
	"context"

	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// HasLostMarker reports whether a partition lacks its marker, and so rejects all writes, and the deletion of its
// bucket. No crash leaves that: a creation puts the markers before the record, a deletion changes the record first,
// and a split drops the guard first.
func (c *Catalog) HasLostMarker(ctx context.Context, b *Bucket, pt metadb.Partition) (bool, error) {
	if !b.Exists() {
		return false, nil
	}
	kinds := []byte{row.KindOpen}
	if b.Row.State != row.Bucket_ACTIVE { // a failed deletion may reopen the partition between two reads
		kinds = []byte{row.KindOpen, row.KindClosed, row.KindOpen}
	}
	for _, kind := range kinds {
		marker, err := c.DB.GetIn(ctx, pt, pt.Header(kind))
		if marker != nil || err == storeerr.ErrPartitionMoved {
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	fresh, err := c.Read(ctx, b.Name)
	return err == nil && fresh != nil && fresh.ID == b.ID && fresh.Version == b.Version, err
}
