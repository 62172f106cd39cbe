// Package stall tells background work that is slow from work that does not get done.
//
// A pass over the disks can take days, so its duration says nothing. Work has stalled if it has made no progress for
// Limit: either it makes no step, or all its attempts fail. The consistency check, the comparison with the journal
// and the repair queue each have a Watch, and the heartbeat carries its result to the health code CHECK_STALLED.
package stall

import (
	"sync"
	"time"

	"ashlar/placement/health"
)

const (
	// Limit is how long work may make no progress.
	Limit = 10 * time.Minute
	// FailuresMin attempts must fail in a row. Two long ones can fail for unrelated reasons.
	FailuresMin = 3
)

// Watch follows one kind of work. The zero value expects no step. It is safe for concurrent use.
type Watch struct {
	mu struct {
		sync.Mutex
		stepped      time.Time // zero while no step is expected
		failures     int       // in a row
		failingSince time.Time
		lasting      error // the last failure, once they amount to a stall
	}
}

// Step records that the work has begun or advanced, and expects another step.
func (w *Watch) Step() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.stepped = time.Now()
}

// Expect expects a step from now on, unless one is expected already.
func (w *Watch) Expect() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.stepped.IsZero() {
		w.mu.stepped = time.Now()
	}
}

// Rest expects no further step: the work is done, or pauses on purpose.
func (w *Watch) Rest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.stepped = time.Time{}
}

// Ended records the result of an attempt. Only the time between failures counts, because the attempt after the
// last one may be long, and succeed.
func (w *Watch) Ended(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil {
		w.mu.failures, w.mu.lasting = 0, nil
		return
	}
	if w.mu.failures == 0 {
		w.mu.failingSince = time.Now()
	}
	w.mu.failures++
	if w.mu.failures >= FailuresMin && time.Since(w.mu.failingSince) >= Limit {
		w.mu.lasting = err
	}
}

// Why returns the cause of a stall, or "" if there is none.
func (w *Watch) Why() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !w.mu.stepped.IsZero() && time.Since(w.mu.stepped) >= Limit:
		return health.CheckHangs
	case w.mu.lasting != nil:
		return w.mu.lasting.Error()
	}
	return ""
}
