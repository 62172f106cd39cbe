// Package keytxn builds and commits the transaction on one object key. Requests, lifecycle rules, rewrites,
// replication and the standby site all write through it, so they obey the same rules.
//
// Mutate does the steps:
//
//  1. It reads the key's current row, and starts a Change whose conditions are that row, the bucket's open
//     marker, the versioning marks and the partition's rules.
//  2. The caller's function decides, and adds to the Change: it puts or deletes versions. Object lock is
//     checked there, and the extents of a version that goes are put into the trash.
//  3. It adds what follows from the rows that were written: the counters, the quota's condition, the entry of
//     the change feed, and the log of a paired cluster. No caller can leave these out.
//  4. It commits. If a condition fails, it reads again what that stood for, and returns to step 1.
//
// MutateExisting and MutateNew begin with a row that may be outdated. Only a commit, whose condition verifies the
// row, can end that round. After any other outcome they return to step 1.
//
// So the caller's function may run several times, and only its last run counts.
package keytxn

import (
	"context"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/lifecycle"
)

// Service runs transactions on object keys. Its methods may be called from many goroutines.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Quotas  *quotas.Service
	*shared
}

// shared is what all views of a Service have in common.
type shared struct {
	Config
	guess guess
	lines lines
}

// Config is what transactions need of the gateway's background work.
type Config struct {
	// Queues holds the events of the buckets' notifications.
	Queues *notifyqueue.Queues
	// Days says how long a day of a lifecycle rule is.
	Days lifecycle.Clock
	// AwaitTurn delays a write for as long as a split of its partition needs. Leave is called after the commit.
	AwaitTurn func(context.Context, metadb.Partition) (leave func())
}

// New returns a Service for the buckets of q.
func New(q *quotas.Service, config Config) *Service {
	return &Service{DB: q.DB, Catalog: q.Catalog, Quotas: q, shared: &shared{Config: config}}
}

// With returns a view of s whose calls to the metadata have these options too.
func (s *Service) With(options metadb.Options) *Service {
	q := s.Quotas.With(options)
	return &Service{DB: q.DB, Catalog: q.Catalog, Quotas: q, shared: s.shared}
}
