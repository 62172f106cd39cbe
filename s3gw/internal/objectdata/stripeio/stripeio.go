// Package stripeio ties the stripes of an object to the commit of its row.
//
// Stripes are written first, and a row refers to them afterwards. Three things can go wrong in between:
//
//   - The writer sleeps, and the search for orphans frees the stripes. So Written.Fresh rejects old ones.
//   - A device goes back to a snapshot. So after any sign of that, CommitConfirmed reads the stripes back
//     before each attempt to commit, and before it reports success.
//   - The commit fails. Release then frees the stripes, unless the outcome is unknown: a row may refer to them.
package stripeio

import (
	"sync"
	"sync/atomic"

	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/metadata/metadb"
)

// Service reads, writes and frees the stripes of objects. Its methods may be called from many goroutines.
type Service struct {
	wire.Stripes
	DB *metadb.DB
	// Disturbances, if set, counts the signs that a device may have been restored, and says whether it
	// can have missed none.
	Disturbances func() (count uint64, complete bool)

	// Unknown counts the writes whose commit had no known outcome. Discarded counts the failed writes
	// whose stripes were removed or trashed, and Orphaned those for which neither worked.
	Unknown, Discarded, Orphaned atomic.Uint64

	background *sync.WaitGroup
	discards   chan struct{} // holds a token for each removal that runs
}

// New returns a Service. It adds the goroutines that remove stripes to background.
func New(stripes wire.Stripes, db *metadb.DB, background *sync.WaitGroup) *Service {
	return &Service{Stripes: stripes, DB: db, background: background, discards: make(chan struct{}, discardsMax)}
}
