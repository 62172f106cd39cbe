// Package inflight decides how many pieces a rebuild or a move handles at once.
//
// A disk reads in runs and shares its flushes only if many requests wait for it. But requests that wait for long
// hold memory, and finally time out. So the number grows while pieces are quick, and shrinks when they are slow,
// whether a disk, the network, clients or a budget is the cause.
package inflight

import (
	"context"
	"time"

	"ashlar"
)

const (
	// PerDisk is the most pieces at once that one disk gains from.
	PerDisk = 256
	// Yield is the factor by which background work slows down for clients.
	Yield = 4

	quickMax = 500 * time.Millisecond
	slowMin  = time.Second
)

// Outcome says how a piece changes a Window.
type Outcome float64

// A whole window of pieces with one outcome doubles it, keeps it, or halves it.
const (
	grow   Outcome = 1
	keep   Outcome = 0
	shrink Outcome = -0.5
)

// Do handles one piece, and returns its outcome. If yields is set and then reports true, Do pauses for clients.
func Do(ctx context.Context, yields func() bool, handle func() error) Outcome {
	began := time.Now()
	err := handle()
	took := time.Since(began)
	switch {
	case err != nil || took > slowMin:
		return shrink
	case yields != nil && yields():
		_ = ashlar.Sleep(ctx, (Yield-1)*took)
		return shrink
	case took < quickMax:
		return grow
	}
	return keep
}

// Window counts the pieces in flight. Its size begins at Min. It belongs to one goroutine.
type Window struct {
	Min, Max int

	gained  float64
	running int
}

// Running returns the number of pieces in flight.
func (w *Window) Running() int { return w.running }

// Open reports whether another piece may start.
func (w *Window) Open() bool { return w.running < w.Min+int(w.gained) }

// Start counts a piece.
func (w *Window) Start() { w.running++ }

// Finish ends a piece. A window that is mostly unused does not grow: nothing shows that more would be quick.
func (w *Window) Finish(outcome Outcome) {
	if outcome == shrink || float64(2*w.running) > w.gained {
		w.gained = min(max(w.gained+float64(outcome), 0), float64(w.Max-w.Min))
	}
	w.running--
}
