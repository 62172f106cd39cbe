package metadb

import (
	"context"

	"ashlar/daemon/meta"
)

// Options decide how durable a call is, and what fences it. The zero value asks for nothing.
type Options struct {
	// Removal, Journaled and Generation are those of [meta.Options].
	Removal, Journaled bool
	Generation         *uint64
	// Confirm runs before each attempt to commit. The first error ends the commit.
	Confirm []Confirmation
}

// A Confirmation fails if the stripes that a transaction refers to may be gone.
type Confirmation func(context.Context) error

// With returns a view of db whose calls have these options too. A generation or confirmations replace
// those that db has. No option is turned off.
func (db *DB) With(more Options) *DB {
	view := *db
	view.options.Removal = db.options.Removal || more.Removal
	view.options.Journaled = db.options.Journaled || more.Journaled
	if more.Generation != nil {
		view.options.Generation = more.Generation
	}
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
	return meta.Options{Guard: guard, Removal: db.options.Removal, Journaled: db.options.Journaled, Generation: db.options.Generation}
}

// bound returns the metadata with the options of one call.
func (db *DB) bound(guard meta.Guard) meta.Store { return meta.Bind(db.Meta, db.metaOptions(guard)) }
