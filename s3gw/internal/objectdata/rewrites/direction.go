package rewrites

import (
	"context"
	"errors"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/storeerr"
)

// Which versions a plan converts: those of a bucket whose compression is on or has been, if they are
// not stored as that setting says now.

// Conversion is what a task compresses or decompresses. The zero value is nothing.
type Conversion struct {
	Compress bool
	// Bytes is how long that is stored now. Growth is how much decompressing it adds.
	Bytes, Growth uint64
}

// conversionOf says what a version needs, and whether it must stay as it is because only its client has
// the key. The bucket is nil if there is none to convert.
func conversionOf(b *catalog.Bucket, v keytxn.Version) (c Conversion, lacksKey bool) {
	if b == nil {
		return c, false
	}
	for _, x := range Unconverted(v, b.Compresses()) {
		c.Compress, c.Bytes = b.Compresses(), c.Bytes+x.Bytes
	}
	if c.Bytes > 0 && !c.Compress {
		c.Growth = uint64(max(v.Row.GetSavedBytes(), 0))
	}
	return c, NeedsCustomerKey(v, b.Compresses())
}

// converted finds the buckets whose versions a scan must examine. The rows of a bucket follow each
// other, so it remembers the last.
type converted struct {
	r   *Rewriter
	m   *topology.Map
	id  ashlar.BucketID
	b   *catalog.Bucket
	err error
}

// bucket returns nil for one that is gone, or has never had compression. It reads past the cache: with
// an old setting, a scan would skip versions permanently.
func (c *converted) bucket(ctx context.Context, id ashlar.BucketID) (*catalog.Bucket, error) {
	if id == c.id || c.m.Stored&topology.StoresCompression == 0 {
		return c.b, c.err
	}
	b, err := c.r.bucket(ctx, id)
	if err == nil {
		b, err = c.r.s.Catalog.LookupFresh(ctx, b.Name)
	}
	c.id, c.b, c.err = id, nil, nil
	switch {
	case errors.Is(err, storeerr.ErrNoSuchBucket):
	case err != nil:
		c.err = err
	case b.ID == id && b.MayHoldCompressed():
		c.b = b
	}
	return c.b, c.err
}
