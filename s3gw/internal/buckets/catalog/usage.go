package catalog

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/store/row"
)

// Usage is what a bucket holds: exact sums over its partitions. The partitions are read
// one after the other, so a sum may mix moments while writes continue.
type Usage struct {
	Objects, Bytes int64
	// Uploads that are open, and the bytes of parts stored.
	Uploads, PartBytes int64
	// Others are older versions and delete markers, and the bytes of the former.
	Others, OtherBytes int64
	// SavedBytes is how much less than Bytes and OtherBytes is stored, because of compression.
	SavedBytes int64
}

// Usage adds up the counters of a bucket's partitions.
func (c *Catalog) Usage(ctx context.Context, b *Bucket) (u Usage, err error) {
	err = c.Located(ctx, b, func(b *Bucket) (err error) {
		u, err = c.sumCounters(ctx, b)
		return err
	})
	return u, err
}

// UsageOfOwned returns zeros if the owner has no bucket of this name.
func (c *Catalog) UsageOfOwned(ctx context.Context, owner, name string) (Usage, error) {
	b, err := c.Read(ctx, name)
	if err != nil || !b.Exists() || b.Owner != owner {
		return Usage{}, err
	}
	return c.Usage(ctx, b)
}

func (c *Catalog) sumCounters(ctx context.Context, b *Bucket) (u Usage, err error) {
	for _, pt := range b.Partitions() {
		header := pt.Header(row.KindCounter)
		page, err := c.DB.ScanIn(ctx, pt, meta.ScanRequest{Start: header, End: row.Successor(header)})
		if err != nil {
			return u, err
		}
		for _, r := range page.Rows {
			if r.Key[row.HeaderBytes] == row.CountLimit {
				continue
			}
			n, err := metadb.CounterOf(&r)
			if err != nil {
				return u, err
			}
			switch r.Key[row.HeaderBytes] {
			case row.CountObjects:
				u.Objects += n
			case row.CountBytes:
				u.Bytes += n
			case row.CountUploads:
				u.Uploads += n
			case row.CountPartBytes:
				u.PartBytes += n
			case row.CountOthers:
				u.Others += n
			case row.CountOtherBytes:
				u.OtherBytes += n
			case row.CountSaved:
				u.SavedBytes += n
			}
		}
	}
	return u, nil
}
