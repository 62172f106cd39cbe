// Package owners finds the owner of a stripe that has no readable record.
//
// Each piece on a disk names its owner, and the owner's row tells whether the stripe is still needed. If the
// last records of a stripe are damaged, its owner is unknown. The stripe is then either left over from a delete
// or lost, and only a walk through all rows can tell which. That is slow in a large cluster, so the walk runs
// in the background, and looks for all stripes that were requested before it began:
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
	// askedMax bounds the writes that one walk looks for. A caller whose write does not fit asks again later.
	askedMax = 100_000
	// The pause between two walks is at least restMin, and at least restFactor times the cost of a walk.
	restMin    = time.Second
	restFactor = 10
	// keepMin is how long a result is kept at least.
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

// Finder collects the writes to look for, and keeps the results. It is safe for concurrent use.
type Finder struct {
	walk Walk
	log  *slog.Logger
	wake chan struct{} // of capacity 1

	mu      sync.Mutex
	asked   map[ashlar.WriteID]bool
	results map[ashlar.WriteID]Answer
}

// New returns a Finder, which walks only while Run runs.
func New(walk Walk, log *slog.Logger) *Finder {
	return &Finder{walk: walk, log: log, wake: make(chan struct{}, 1), asked: map[ashlar.WriteID]bool{}, results: map[ashlar.WriteID]Answer{}}
}

// Ask returns the result of a walk that did not begin before since. If there is none it is false,
// and the next walk looks for the write.
func (f *Finder) Ask(write ashlar.WriteID, since time.Time) (Answer, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	a, ok := f.results[write]
	ok = ok && !a.At.Before(since)
	if !ok {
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
	// shard, and repair needs its results soon after an outage.
	last := make([]time.Duration, 3)
	for range loop.Receive(ctx, f.wake) {
		began := time.Now()
		if f.walkOnce(ctx, began) {
			last = append(last[1:], time.Since(began))
		}
		_ = ashlar.Sleep(ctx, max(restMin, time.Since(began), restFactor*slices.Min(last)))
	}
}

// walkOnce looks for all requested writes. It reports whether it completed a walk.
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
