package metadb

import (
	"cmp"
	"context"
	"time"

	"ashlar/daemon/meta"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/internal/job"
)

// Options decide how durable a call is, what fences it, and in whose name it is recorded. The zero value
// asks for nothing.
type Options struct {
	// Removal, Journaled and Generation are those of [meta.Options].
	Removal, Journaled bool
	Generation         *uint64
	// Confirm runs before each attempt to commit. The first error ends the commit. The shard rejects an
	// attempt if a host has restarted since.
	Confirm []Confirmation
	// Audit is the change whose record is committed with the transaction that makes it take effect.
	Audit *audit.Change
	// Origin is the request that events and the change feed name.
	Origin *Origin
}

// A Confirmation fails if the stripes that a transaction refers to may be gone. If restarted is not zero, the
// shard reported a restart of a host at that time, so it must read those that it has not written or read since.
type Confirmation func(ctx context.Context, restarted time.Time) error

// With returns a view of db whose calls have these options too. Those that are set in more replace
// those that db has. No option is turned off.
func (db *DB) With(more Options) *DB {
	view := *db
	view.options.Removal = db.options.Removal || more.Removal
	view.options.Journaled = db.options.Journaled || more.Journaled
	if more.Generation != nil {
		view.options.Generation = more.Generation
	}
	view.options.Audit = cmp.Or(more.Audit, db.options.Audit)
	view.options.Origin = cmp.Or(more.Origin, db.options.Origin)
	if more.Confirm != nil {
		view.options.Confirm = more.Confirm
	}
	return &view
}

// Unjournaled returns a view of db whose calls do not wait for the journal.
func (db *DB) Unjournaled() *DB {
	view := *db
	view.options.Journaled = false
	return &view
}

// Unaudited returns a view of db for work that is not part of the request's change.
func (db *DB) Unaudited() *DB {
	view := *db
	view.options.Audit = nil
	return &view
}

// runner returns the calls of db as a job.Runner.
func (db *DB) runner(holder [16]byte) *job.Runner {
	r := &job.Runner{Get: db.Get, Scan: db.Scan, Commit: db.Commit, Map: db.NewestMap, Now: db.Clock, Log: db.Log, Holder: holder}
	r.View = func(options meta.Options, change *audit.Change) *job.Runner {
		view := db.With(Options{Audit: change})
		view.ofJob = db.ofJob.With(options)
		return view.runner(r.Holder)
	}
	return r
}

// Fence returns the options of a view whose calls fail after the next recovery. Take it before the reads
// that a commit depends on: a recovery gives rows new versions, so a changed row can have the version that
// was read. A view that has a generation keeps it.
func (db *DB) Fence() Options {
	m := db.NewestMap()
	if db.options.Generation != nil || m == nil {
		return Options{}
	}
	return Options{Generation: new(m.Generation)}
}

// Options returns those of the view, for work that it starts elsewhere.
func (db *DB) Options() Options { return db.options }

// metaOptions returns the options of one call. The zero guard is none.
func (db *DB) metaOptions(guard meta.Guard) meta.Options {
	own := meta.Options{Guard: guard, Removal: db.options.Removal, Journaled: db.options.Journaled, Generation: db.options.Generation}
	return db.ofJob.With(own)
}

// bound returns the metadata with the options of one call.
func (db *DB) bound(guard meta.Guard) meta.Store { return meta.Bind(db.Meta, db.metaOptions(guard)) }
