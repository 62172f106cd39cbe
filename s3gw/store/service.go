package store

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/buckets/expiry"
	"ashlar/s3gw/internal/buckets/split"
	"ashlar/s3gw/internal/events/changefeed"
	"ashlar/s3gw/internal/events/notifyqueue"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/limits/quotas"
	"ashlar/s3gw/internal/metadata/keytxn"
	"ashlar/s3gw/internal/metadata/metadb"
	"ashlar/s3gw/internal/objectdata/rewrites"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/internal/replication/replicastore"
	"ashlar/s3gw/lifecycle"
)

// Options are the choices of a Store; each has a default.
type Options struct {
	// Clock is time.Now if nil.
	Clock func() time.Time
	// Log discards if nil.
	Log *slog.Logger
	// Region is given to buckets that are created without one.
	Region string
	// Keys seals the data keys of SSE-S3 and SSE-KMS. Nil has none.
	Keys Keys
	// CompressNewBuckets switches compression on in each bucket that is created.
	CompressNewBuckets bool
	// Day is how long the lifecycle worker takes a day to be; 24 hours if zero.
	Day time.Duration
	// QueueMax, unless it is zero, makes a target's queue in a shard full at so many events.
	QueueMax int
	// FreeBytes, if set, returns the space that is left for metadata. It bounds the queues.
	FreeBytes func(context.Context) (uint64, error)
	// LifecyclePaused, if set, reports whether no rule may touch the objects of an account.
	LifecyclePaused func(ctx context.Context, owner string) (bool, error)
	// BeginPartitionMoves has the placement quorum set Map.PartitionsMoved. Without it, the Store
	// cannot begin the cluster's first split or move.
	BeginPartitionMoves func(context.Context) error
	// RecordFormats has the placement quorum add to Map.Stored, before such a format is written.
	// Without it, the next Survey finds them.
	RecordFormats func(context.Context, topology.StoredFormats) error
	// Disturbances is that of the placement client that supplies the maps. Without it, a write reads
	// its stripes back whenever it is slow or sees a new epoch.
	Disturbances func() (count uint64, complete bool)
	// CopyRowsMax, unless it is zero, lowers the number of rows in one step of a split or move.
	CopyRowsMax int
	// CacheBytes bounds the cache of bucket records, and CacheExpiry is the interval at which they
	// expire one after the other: a long one acts like many buckets in use. Zero is the default.
	CacheBytes  int
	CacheExpiry time.Duration
}

// Store carries out S3 requests. Its methods may be called from many
// goroutines. It holds no state but a cache of bucket records, so
// any number of Stores may work on the same metadata.
type Store struct {
	region string
	keys   Keys
	// compressNew is Options.CompressNewBuckets.
	compressNew bool

	// What S3's transactions are built from.
	db      *metadb.DB
	catalog *catalog.Catalog
	quotas  *quotas.Service
	txns    *keytxn.Service
	data    *stripeio.Service
	queues  *notifyqueue.Queues

	// The mechanisms that the exported methods forward to.
	splits   *split.Splitter
	feeds    *changefeed.Service
	expiry   *expiry.Service
	rewrites *rewrites.Service
	replicas *replicastore.Service

	*shared
}

// shared is what all views of a Store have in common.
type shared struct {
	stats struct{ listScans atomic.Int64 }

	// background counts the goroutines that discard stripes or complete a split.
	background sync.WaitGroup
}

// Stats counts the uncommon ends of uploads since the Store was made.
type Stats struct {
	// Unknown commits: it could not be learnt whether they were applied, so
	// their stripes were left in place. An orphan search will settle them.
	Unknown uint64
	// Discarded uploads failed for certain, and their stripes were removed.
	Discarded uint64
	// Orphaned uploads failed for certain, but their stripes could neither be
	// removed nor put on the trash list. An orphan search will find them.
	Orphaned uint64
	// Expired versions and delete markers, Aborted uploads, and Visits of keys and
	// uploads: what this Store's lifecycle worker did.
	Expired, Aborted, Visits int64
	// Unreadable is how often it passed over a row that cannot be read.
	Unreadable int64
	// Behind is how late the entry was that the worker took last.
	Behind time.Duration
	// FeedErrors is how often a worker of the change feed failed and was started again.
	FeedErrors int64
	// Transitioned versions moved to another class. RewrittenBytes were copied for that or for
	// another erasure code. RewriteErrors counts the copies that were begun and failed.
	Transitioned, RewrittenBytes, RewriteErrors int64
	// LongestPause is the longest that this Store took to switch a partition to its new place.
	LongestPause time.Duration
	// DelayedWrites is how often a write waited for a split or move to keep up.
	DelayedWrites int64
	// ListScans counts the scans of partitions for listings.
	ListScans int64
}

// New returns a Store over the given metadata and stripes. The function maps
// returns the newest map of the cluster, nil before there is one. Close the
// Store when no call is running any more.
func New(m meta.Store, stripes wire.Stripes, maps func() *topology.Map, opt Options) *Store {
	s := &Store{region: opt.Region, keys: opt.Keys, compressNew: opt.CompressNewBuckets, db: metadb.New(m, maps, opt.Clock, opt.Log)}
	s.shared = &shared{}
	s.catalog = catalog.New(s.db)
	s.quotas = quotas.New(s.catalog)
	s.data = stripeio.New(stripes, s.db, &s.background)
	s.queues = &notifyqueue.Queues{Runner: s.db.Jobs, FreeBytes: opt.FreeBytes, Rules: s.rulesOfEvents}
	s.queues.SetMax(int64(opt.QueueMax))
	s.splits = split.New(s.quotas, &s.background, split.Config{BeginPartitionMoves: opt.BeginPartitionMoves, CopyRowsMax: max(opt.CopyRowsMax, 0)})
	s.txns = keytxn.New(s.quotas, keytxn.Config{Queues: s.queues, Days: lifecycle.Clock{Day: opt.Day}, AwaitTurn: s.splits.AwaitTurn})
	s.feeds = changefeed.New(s.catalog)
	s.expiry = &expiry.Service{
		DB: s.db, Catalog: s.catalog, Txns: s.txns, AbortUpload: s.abortUpload, AwaitsReplication: awaitsReplication,
		Paused: opt.LifecyclePaused, Counters: &expiry.Counters{},
	}
	s.rewrites = &rewrites.Service{
		DB: s.db, Catalog: s.catalog, Txns: s.txns, Data: s.data, OpenDataKey: s.openDataKey,
		Counters: &rewrites.Counters{},
	}
	s.replicas = &replicastore.Service{DB: s.db, Catalog: s.catalog, Txns: s.txns}

	s.data.Disturbances = opt.Disturbances
	s.catalog.Cache.Unchanged.BytesMax, s.catalog.Cache.Unchanged.ExpiryInterval = opt.CacheBytes, opt.CacheExpiry
	s.catalog.RecordFormats, s.catalog.HelpSwitch, s.catalog.Dropped = opt.RecordFormats, s.splits.HelpSwitch, s.quotas.Shrank
	return s
}

// Jobs returns the runner of this Store's background jobs, for the gateway's other packages.
func (s *Store) Jobs() *job.Runner { return s.db.Jobs }

// Events returns the event queues, likewise.
func (s *Store) Events() *notifyqueue.Queues { return s.queues }

// SetSubject tells a split which object key a row of a feed reader is about. Call it before any
// other method.
func (s *Store) SetSubject(reader string, subjectOf func(rowKey []byte) string) {
	s.splits.SetSubject(reader, subjectOf)
}

// Close waits for the background removal of failed uploads, which is bounded
// in time. No method may be running or be called afterwards.
func (s *Store) Close() { s.background.Wait() }

// Stats may be called at any time.
func (s *Store) Stats() Stats {
	return Stats{
		Unknown:    s.data.Unknown.Load(),
		Unreadable: s.expiry.Unreadable.Load(),
		Discarded:  s.data.Discarded.Load(),
		Orphaned:   s.data.Orphaned.Load(),
		Expired:    s.expiry.Expired.Load(),
		Aborted:    s.expiry.Aborted.Load(),
		Visits:     s.expiry.Visits.Load(),
		FeedErrors: s.db.Jobs.Failures(changefeed.ReadJob) + s.db.Jobs.Failures(changefeed.TrimJob),
		Behind:     time.Duration(s.expiry.Behind.Load()),

		Transitioned: s.rewrites.Transitioned.Load(), RewrittenBytes: s.rewrites.RewrittenBytes.Load(), RewriteErrors: s.rewrites.Errors.Load(),
		LongestPause: time.Duration(s.splits.LongestPause.Load()), DelayedWrites: s.splits.Writers.Delayed.Load(), ListScans: s.stats.listScans.Load(),
	}
}
