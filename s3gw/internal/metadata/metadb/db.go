package metadb

import (
	"context"
	"log/slog"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
	"ashlar/s3gw/internal/job"
	"ashlar/s3gw/internal/metadata/storeerr"
)

const (
	// DirectoryShard holds the directory rows of all buckets.
	DirectoryShard ashlar.ShardID = 0
)

// Bounds of the store's own work.
const (
	// AttemptsMax bounds how often a request decides again because its row was
	// changed under it. Each such round means that somebody else succeeded.
	AttemptsMax = 1000
	// commitTimeout bounds one commit with all its repetitions when the caller
	// set no deadline.
	commitTimeout = 20 * time.Second
	// ReadTimeout bounds one read of metadata when the caller set no deadline: long enough
	// for the election of a leader, and no client waits longer for a cluster that is offline.
	ReadTimeout = 6 * time.Second
)

// Backoff is the pause between two attempts.
var Backoff = ashlar.Backoff{Min: 500 * time.Microsecond, Max: 50 * time.Millisecond, Jitter: true}

// DB is a gateway's access to the metadata shards. Its methods may be called from many goroutines.
type DB struct {
	*shared
	options Options
	// ofJob are the options that a job has given to job.Runner.View.
	ofJob meta.Options
}

// shared is what all views of a DB have in common.
type shared struct {
	Meta meta.Store
	// Maps returns the newest cluster map, nil before there is one. It is itself nil in a program that
	// works on the metadata alone.
	Maps  func() *topology.Map
	Clock func() time.Time
	Log   *slog.Logger
	// Jobs runs background jobs over this DB, without options.
	Jobs *job.Runner
	// Trouble remembers whether the leaders of shards were unreachable a moment ago.
	Trouble Trouble
	// BeforeDirectoryCommit, if set, sees each transaction of the directory's shard first, and may add
	// to it. Its result is called when the commit has ended.
	BeforeDirectoryCommit func(context.Context, *meta.Txn) (after func(), err error)

	otherBoots otherBoots
}

// New returns a DB without options. A nil clock is time.Now, and a nil log discards.
func New(m meta.Store, maps func() *topology.Map, clock func() time.Time, log *slog.Logger) *DB {
	if clock == nil {
		clock = time.Now
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	db := &DB{shared: &shared{Meta: m, Maps: maps, Clock: clock, Log: log}}
	db.Jobs = db.runner(ashlar.NewID())
	return db
}

// Now is the clock in UTC, without the monotonic reading.
func (db *DB) Now() time.Time { return db.Clock().UTC().Round(0) }

// Formed returns the map, or an error of kind Unavailable while the cluster
// cannot store objects yet.
func (db *DB) Formed() (*topology.Map, error) {
	m := db.Maps()
	if !m.Formed() {
		return nil, ashlar.E("store: map", "", ashlar.Unavailable, storeerr.ErrNotFormed)
	}
	return m, nil
}

// NewestMap returns nil if there is none.
func (db *DB) NewestMap() *topology.Map {
	if db.Maps == nil {
		return nil
	}
	return db.Maps()
}

// Generation returns that of the newest map. A cached version means nothing in another one.
func (db *DB) Generation() uint64 { return GenerationOf(db.NewestMap()) }

func GenerationOf(m *topology.Map) uint64 {
	if m == nil {
		return 0
	}
	return m.Generation
}

// Violated logs a broken invariant, and returns the error of the step that must not change data.
func (db *DB) Violated(subject string, broken error) error {
	db.Log.Error("store: invariant violated", "subject", subject, "error", broken)
	return ashlar.E("store", subject, ashlar.Internal, broken)
}

// Bounded gives a context without a deadline one.
func Bounded(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}
