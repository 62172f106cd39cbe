package store

import (
	"context"

	"ashlar/s3gw/internal/buckets/catalog"
)

// Compresses reports whether new objects and parts are compressed.
func (a *Access) Compresses() bool { return catalog.Compresses(a.settings) }

// SetCompression changes that. Gateways see it within two seconds. Once it has been on, the
// cluster is closed to version 4 and older. Errors: ErrNoSuchBucket; kinds besides: Unavailable, also
// until every service has been upgraded.
func (s *Store) SetCompression(ctx context.Context, bucket string, on bool) error {
	return s.catalog.SetCompression(ctx, bucket, on)
}
