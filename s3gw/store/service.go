package store

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/dircache"
	"ashlar/s3gw/internal/dirindex"
	"ashlar/s3gw/internal/events"
	"ashlar/s3gw/internal/feeds"
	"ashlar/s3gw/internal/gate"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/split"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

// Bounds of the store's own work.
const (
	// attemptsMax bounds how often a request decides anew because its row was
	// changed under it. Each such round means that somebody else succeeded.
	attemptsMax = 1000
	// commitTimeout bounds one commit with all its repetitions when the caller
	// set no deadline.
	commitTimeout = 20 * time.Second
	// metaTimeout bounds one read of metadata when the caller set no deadline: long enough
	// for the election of a leader, and no client waits longer for a cluster that is away.
	metaTimeout = 6 * time.Second
	// discardTimeout bounds the removal of the stripes of a failed upload.
	discardTimeout = 30 * time.Second
	// discardsMax bounds the removals that run at one time; beyond it they are
	// left to the trash worker.
	discardsMax = 64
)

// backoff is the pause between two attempts.
var backoff = ashlar.Backoff{Min: 500 * time.Microsecond, Max: 50 * time.Millisecond, Jitter: true}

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
	// Day is how long the lifecycle worker takes a day to be; 24 hours if zero.
	Day time.Duration
	// QueueMax is how many events of a target a shard keeps; 100,000 if zero.
	QueueMax int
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
}

// Store carries out S3 requests. Its methods may be called from many
// goroutines. It holds no state but a cache of bucket records, so
// any number of Stores may work on the same metadata.
type Store struct {
	meta    meta.Store
	stripes wire.Stripes
	maps    func() *topology.Map
	clock   func() time.Time
	log     *slog.Logger
	region  string
	buckets bucketCache
	index   *dirindex.Index
	guess   guess
	rules   ruleCache
	limited limited
	meter   Meter         // may be nil
	dealing chan struct{} // holds a token while a quota is dealt out
	keys    Keys
	days    lifecycle.Clock
	trouble trouble
	idle    idleReaders

	subjects map[string]func(rowKey []byte) string
	helping  sync.Map // the buckets and relocations whose switch a request is completing

	layoutWaits sync.Map // layoutID to *layoutWait
	writers     split.Writers
	switches    split.Switches
	load        split.Load
	copyRowsMax int

	beginPartitionMoves func(context.Context) error
	recordFormats       func(context.Context, topology.StoredFormats) error
	disturbances        func() (count uint64, complete bool) // may be nil

	undoBytes atomic.Int64 // of all snapshots

	gates  gate.Keeper
	jobs   *job.Runner
	queues *events.Queues

	stats struct {
		unknown, discarded, orphaned                 atomic.Uint64
		expired, aborted, visits, unreadable, behind atomic.Int64
		transitioned, rewritten, rewriteErrors       atomic.Int64
		longestPause, listScans                      atomic.Int64
	}

	// background counts the goroutines that discard stripes; discards bounds them.
	background sync.WaitGroup
	discards   chan struct{}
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
	s := &Store{meta: m, stripes: stripes, maps: maps, clock: opt.Clock, log: opt.Log, region: opt.Region, days: lifecycle.Clock{Day: opt.Day}, keys: opt.Keys}
	if s.clock == nil {
		s.clock = time.Now
	}
	s.beginPartitionMoves, s.copyRowsMax = opt.BeginPartitionMoves, max(opt.CopyRowsMax, 0)
	s.recordFormats, s.disturbances = opt.RecordFormats, opt.Disturbances
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	s.discards, s.dealing = make(chan struct{}, discardsMax), make(chan struct{}, 1)
	s.buckets.unchanged = dircache.Cache[*bucket]{Kind: row.KindBucket, Meta: m, Map: maps, Now: s.clock, Lag: cacheFor}
	s.jobs = &job.Runner{Get: s.get, Scan: s.scan, Commit: s.commit, Map: s.newestMap, Now: s.clock, Log: s.log, Holder: ashlar.NewID()}
	s.gates.Get = s.get
	s.index = newBucketIndex(s.jobs)
	s.queues = &events.Queues{Runner: s.jobs, Max: int64(cmp.Or(opt.QueueMax, queueMaxDefault))}
	return s
}

// Jobs returns the runner of this Store's background jobs, for the gateway's other packages.
func (s *Store) Jobs() *job.Runner { return s.jobs }

// Events returns the event queues, likewise.
func (s *Store) Events() *events.Queues { return s.queues }

// SetSubject tells a split which object key a row of a feed reader is about. Call it before any
// other method.
func (s *Store) SetSubject(reader string, subjectOf func(rowKey []byte) string) {
	if s.subjects == nil {
		s.subjects = map[string]func([]byte) string{}
	}
	s.subjects[reader] = subjectOf
}

// Close waits for the background removal of failed uploads, which is bounded
// in time. No method may be running or be called afterwards.
func (s *Store) Close() { s.background.Wait() }

// Stats may be called at any time.
func (s *Store) Stats() Stats {
	return Stats{
		Unknown:    s.stats.unknown.Load(),
		Unreadable: s.stats.unreadable.Load(),
		Discarded:  s.stats.discarded.Load(),
		Orphaned:   s.stats.orphaned.Load(),
		Expired:    s.stats.expired.Load(),
		Aborted:    s.stats.aborted.Load(),
		Visits:     s.stats.visits.Load(),
		FeedErrors: s.jobs.Failures(feeds.ReadJob) + s.jobs.Failures(feeds.TrimJob),
		Behind:     time.Duration(s.stats.behind.Load()),

		Transitioned: s.stats.transitioned.Load(), RewrittenBytes: s.stats.rewritten.Load(), RewriteErrors: s.stats.rewriteErrors.Load(),
		LongestPause: time.Duration(s.stats.longestPause.Load()), DelayedWrites: s.writers.Delayed.Load(), ListScans: s.stats.listScans.Load(),
	}
}

// now is the clock in UTC, without the monotonic reading.
func (s *Store) now() time.Time { return s.clock().UTC().Round(0) }

// formed returns the map, or an error of kind Unavailable while the cluster
// cannot store objects yet.
func (s *Store) formed() (*topology.Map, error) {
	m := s.maps()
	if !m.Formed() {
		return nil, ashlar.E("store: map", "", ashlar.Unavailable, errNotFormed)
	}
	return m, nil
}

// bounded gives a context without a deadline one.
func bounded(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}
