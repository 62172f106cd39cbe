// Package changefeed reads and trims the change feeds of buckets. Replication, inventory and the search index are
// its readers.
//
//  1. A reader subscribes in every partition before the bucket's setting is stored (subscription.go). From
//     then on, package keytxn appends a change in the transaction of each write, so none is missed.
//  2. A job runs the reader's worker for each partition (workers.go). It lists what exists with a Snapshot,
//     reads the changes behind its Cursor, and sleeps in Await.
//  3. The worker saves its cursor with its own rows in one transaction. After a crash it continues there, and
//     of two workers only one can save.
//  4. A second job deletes the changes that no reader needs, or that exceed their limits (trim.go). A reader
//     that has fallen behind gets ErrCursorGone, and takes a new snapshot.
//
// A recovery can give out the numbers of lost changes again, so it changes the epoch of all cursors.
package changefeed

import (
	"sync/atomic"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Service reads and trims the feeds of all buckets. Its methods may be called from many goroutines.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	*shared
}

// shared is what all views of a Service have in common.
type shared struct {
	// UndoBytes is the memory that all snapshots use for rows that changed ahead of them.
	UndoBytes atomic.Int64
	idle      idleReaders
}

// New returns a Service for the buckets of c.
func New(c *catalog.Catalog) *Service { return &Service{DB: c.DB, Catalog: c, shared: &shared{}} }

// With returns a view of s whose calls to the metadata have these options too.
func (s *Service) With(options metadb.Options) *Service {
	c := s.Catalog.With(options)
	return &Service{DB: c.DB, Catalog: c, shared: s.shared}
}
