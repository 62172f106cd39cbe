package catalog

import (
	"context"

	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// HasLostMarker reports whether a partition of an active bucket lacks its open marker, and so rejects all writes.
// No crash leaves that: a creation puts the markers before the record, a deletion changes the record first, and a
// split drops the guard first.
func (c *Catalog) HasLostMarker(ctx context.Context, b *Bucket, pt metadb.Partition) (bool, error) {
	if b.Row.State != row.Bucket_ACTIVE {
		return false, nil
	}
	marker, err := c.DB.GetIn(ctx, pt, pt.Header(row.KindOpen))
	if marker != nil || err == storeerr.ErrPartitionMoved {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	fresh, err := c.Read(ctx, b.Name)
	return err == nil && fresh != nil && fresh.ID == b.ID && fresh.Version == b.Version, err
}
