// Package expiry carries out lifecycle rules.
//
// Each shard has an agenda: the keys and uploads to examine, ordered by time. A write enters its key in its
// own transaction (package keytxn). New rules start a build, which enters what exists already (build.go).
//
// The job takes the entries that are due (agenda.go). An entry only means "examine": the job reads the rules
// and the versions again, deletes what is due, and enters the next time (key.go, upload.go). That transaction
// depends on all that it has read, so a write or a new rule that came in between wins. After a crash the
// entry is still there. Transitions are only queued here; package rewrites copies them.
package expiry

import (
	"context"
	"sync/atomic"
	"time"

	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/store/row"
)

// Service carries out the lifecycle rules of all buckets.
type Service struct {
	DB      *metadb.DB
	Catalog *catalog.Catalog
	Txns    *keytxn.Service
	// AbortUpload ends an upload, provided that the rules of its partition are still these. Otherwise it
	// returns storeerr.ErrStale.
	AbortUpload func(ctx context.Context, bucket, key, id string, rules *catalog.Rules) error
	// AwaitsReplication reports whether a version has yet to be sent to a remote. No rule deletes it then.
	AwaitsReplication func(b *catalog.Bucket, key string, m *row.Object) bool
	// Paused reports whether no rule may touch the objects of an account. It may be nil.
	Paused func(ctx context.Context, owner string) (bool, error)
	*Counters
}

// Counters are shared by a Service and its views.
type Counters struct {
	// Expired counts versions and delete markers, Aborted uploads, and Visits both keys and uploads.
	// Unreadable counts the rows that were skipped.
	Expired, Aborted, Visits, Unreadable atomic.Int64
	// Behind is how late the entry was that the job took last, in nanoseconds.
	Behind atomic.Int64
}

// Run expires what is due, looking every so often, until ctx ends. Any
// number of Stores may run it: for each shard the one with the lease works, and
// another takes over when a lease has run out. So an expiry is late by at most
// the interval, the length of a lease (three intervals, at least 10 s) if a
// worker died, and the time that what was due before takes.
func (s *Service) Run(ctx context.Context, every time.Duration) {
	s.worker(every, max(3*every, 10*time.Second)).Run(ctx)
}

// RunOnce does everything that is due now, under leases of the given length. It
// continues with other shards where one fails.
func (s *Service) RunOnce(ctx context.Context, lease time.Duration) error {
	_, err := s.worker(0, lease).Round(ctx)
	return storeerr.Wrap("lifecycle", "", err)
}

func (s *Service) worker(every, lease time.Duration) *job.Worker {
	return s.DB.Jobs.Worker(agenda{Runner: s.DB.Jobs, Attend: s.attend, Behind: &s.Behind}.Job(every, lease))
}
