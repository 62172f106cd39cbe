// Package quotas keeps buckets within their quotas, and tells the meter of accounts what they hold.
//
// The counters of a bucket are in its partitions, on several shards, and no transaction spans two. So the
// quota is divided: each partition has a limit row, and a transaction that adds to it has the condition that
// it stays within the limit (Guard). The limits never add up to more than the quota.
//
// When a partition has reached its limit and the bucket has not, the rejected write distributes the free
// space again (MakeSpace):
//
//  1. It pins every limit, which lets only deletions pass, so the counters cannot grow while they are read.
//  2. It reads the quota, and what each partition holds.
//  3. It gives each partition its new limit, on the condition that its own pin is still there. So of two
//     writes that distribute at once, one starts over. Pins that a crash leaves reject the next write, which
//     distributes again.
package quotas

import (
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Service enforces quotas. Its methods may be called from many goroutines.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	*shared
}

// shared is what all views of a Service have in common.
type shared struct {
	// Meter, if set before the first call, enforces the quotas of accounts.
	Meter Meter

	limited      limited
	distributing chan struct{} // holds a token while a write distributes a quota
}

// New returns a Service for the buckets of c.
func New(c *catalog.Catalog) *Service {
	return &Service{DB: c.DB, Catalog: c, shared: &shared{distributing: make(chan struct{}, 1)}}
}

// With returns a view of s whose calls to the metadata have these options too.
func (s *Service) With(options metadb.Options) *Service {
	c := s.Catalog.With(options)
	return &Service{DB: c.DB, Catalog: c, shared: s.shared}
}
