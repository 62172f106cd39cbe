package store

import (
	"context"

	"ashlar/s3gw/internal/buckets/catalog"
)

// AuditSetting is present while the object requests of a bucket are recorded.
const AuditSetting = catalog.AuditSetting

// Needs is what the buckets need of the cluster.
type Needs = catalog.Needs

// Survey reads the records of all buckets. Errors: Unavailable.
func (s *Store) Survey(ctx context.Context) (needs Needs, err error) {
	return s.catalog.Survey(ctx)
}
