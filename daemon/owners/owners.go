// Package owners finds out whose a stripe is when no record of it can be read.
//
// Each piece on a disk names its owner, and the owner's row tells whether the stripe
// is still wanted. If the last records of a stripe are damaged, nobody can name the
// owner: the stripe is either left over from a delete, or lost, and these must not be
// taken for one another. Then all rows are walked through. That is slow in a large
// cluster, so a walk answers everything that was asked until it began, and happens in
// the background:
//
//	Ask ──► not known yet ──► walk through all rows ──► Ask ──► owner, or nobody
package owners

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"ashlar/daemon/internal/loop"

	"ashlar"
)

const (
	// askedMax bounds what one walk looks for. Whoever does not fit asks again.
	askedMax = 100_000
	// restMin is the least between two walks, and restFactor how many times as long
	// as a walk costs the next one waits.
	restMin    = time.Second
	restFactor = 10
	// keepMin is how long an answer is kept at least.
	keepMin = 10 * time.Minute
	// refreshAfter is the age at which an owner is looked for again: its object may be deleted.
	refreshAfter = 12 * time.Hour
)

// Walk looks at all rows, and returns the owners of those writes that a row refers to.
type Walk func(ctx context.Context, writes map[ashlar.WriteID]bool) (map[ashlar.WriteID]ashlar.Owner, error)

// Answer is what a walk found.
type Answer struct {
	// Owner of the write, if a row refers to it.
	Owner  ashlar.Owner
	Refers bool
	// At is when the walk began.
	At time.Time
}

// Finder collects questions and answers them. It is safe for concurrent use.
type Finder struct {
	walk Walk
	log  *slog.Logger
	wake chan struct{} // of capacity 1

	mu      sync.Mutex
	asked   map[ashlar.WriteID]bool
	results map[ashlar.WriteID]Answer
}

// New returns a Finder, which answers while Run runs.
func New(walk Walk, log *slog.Logger) *Finder {
	return &Finder{walk: walk, log: log, wake: make(chan struct{}, 1), asked: map[ashlar.WriteID]bool{}, results: map[ashlar.WriteID]Answer{}}
}

// Ask returns the answer of a walk that did not begin before since. If there is none it is false,
// and the next walk looks for the write.
func (f *Finder) Ask(write ashlar.WriteID, since time.Time) (Answer, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a, ok := f.results[write]
	if ok = ok && !a.At.Before(since); !ok {
		a = Answer{}
	} else if !a.Refers || time.Since(a.At) < refreshAfter {
		return a, true
	}
	if len(f.asked) < askedMax {
		f.asked[write] = true
	}
	loop.Wake(f.wake)
	return a, ok
}

// Run walks when something was asked, until ctx ends.
func (f *Finder) Run(ctx context.Context) {
	// The cost is the shortest of the last complete walks: the others may have waited for a
	// shard, and repair needs its answers soon after an outage.
	last := make([]time.Duration, 3)
	for range loop.Receive(ctx, f.wake) {
		began := time.Now()
		if f.walkOnce(ctx, began) {
			last = append(last[1:], time.Since(began))
		}
		_ = ashlar.Sleep(ctx, max(restMin, time.Since(began), restFactor*slices.Min(last)))
	}
}

func (f *Finder) walkOnce(ctx context.Context, began time.Time) (walked bool) {
	f.mu.Lock()
	writes := f.asked
	f.asked = map[ashlar.WriteID]bool{}
	f.mu.Unlock()
	if len(writes) == 0 {
		return false
	}
	found, err := f.walk(ctx, writes)
	if err != nil {
		if ctx.Err() == nil { // whoever asked asks again
			f.log.Warn("owners: the rows could not be walked through", "writes", len(writes), "error", err)
		}
		return false
	}
	f.log.Info("owners: looked for the owners of stripes without a readable record", "writes", len(writes), "found", len(found), "took", time.Since(began))
	keep := max(keepMin, 2*restFactor*time.Since(began))
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.results, func(_ ashlar.WriteID, a Answer) bool { return began.Sub(a.At) > keep })
	for w := range writes {
		owner, refers := found[w]
		f.results[w] = Answer{Owner: owner, Refers: refers, At: began}
	}
	return true
}
