// Package pebblecompact schedules the compactions of a Pebble store.
//
// Pebble's default scheduler polls ten times a second in every store, of which a server has one for each disk.
// This one runs a single compaction at a time, so it needs no poll. It also pauses after a compaction has met a
// damaged file: Pebble avoids such a file for five minutes, except in level 0, where it would try again at once
// and occupy a core. The package knows nothing of what the stores contain.
package pebblecompact

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
)

// pauses grow with each compaction that meets damage.
var pauses = ashlar.Backoff{Min: time.Second, Max: 30 * time.Second}

// Schedule gives the options a scheduler, which serves one store. It adds to their EventListener, which must be set.
func Schedule(opts *pebble.Options) {
	s := &scheduler{}
	opts.Experimental.CompactionScheduler = s
	opts.EventListener.CompactionEnd = s.ended
}

// scheduler has one grant, and is also that grant's handle.
type scheduler struct {
	db     pebble.DBForCompaction
	offers sync.WaitGroup // calls to db that have not returned

	mu struct {
		sync.Mutex
		granted  bool // a compaction has the grant, or it is being offered
		denied   bool // the store has asked in vain since the last offer began, and will not ask again
		closed   bool
		failures int
		pause    *time.Timer // nil unless paused
	}
}

func (s *scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

func (s *scheduler) Unregister() {
	s.mu.Lock()
	s.mu.closed = true
	if s.mu.pause != nil {
		s.mu.pause.Stop()
	}
	s.mu.Unlock()
	s.offers.Wait()
}

func (s *scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.availableLocked() {
		s.mu.denied = true
		return false, nil
	}
	s.mu.granted = true
	return true, s
}

func (s *scheduler) availableLocked() bool {
	return !s.mu.granted && !s.mu.closed && s.mu.pause == nil
}

// UpdateGetAllowedWithoutPermission follows each flush. That ends a pause, because writes stop when too many
// flushed files wait for a compaction.
func (s *scheduler) UpdateGetAllowedWithoutPermission() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.pause != nil && s.mu.pause.Stop() {
		s.mu.pause.Reset(0) // the caller holds a lock that an offer needs
	}
}

func (s *scheduler) ended(info pebble.CompactionInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !pebble.IsCorruptionError(info.Err) || s.mu.pause != nil || s.mu.closed {
		return
	}
	s.mu.pause = time.AfterFunc(pauses.Pause(s.mu.failures), s.resume)
	s.mu.failures++
}

func (s *scheduler) resume() {
	s.mu.Lock()
	s.mu.pause = nil
	s.mu.Unlock()
	s.offer()
}

func (s *scheduler) Started()                                          {}
func (s *scheduler) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (s *scheduler) CumulativeStats(pebble.CompactionGrantHandleStats) {}

// Done returns the grant at the end of a compaction.
func (s *scheduler) Done() {
	s.release()
	s.offer()
}

// offer starts a compaction that waits. The store may ask just after it has declined, so then it gets another offer.
func (s *scheduler) offer() {
	for s.beginOffer() {
		accepted := s.db.Schedule(s)
		s.offers.Done()
		if accepted {
			return
		}
		if asked := s.release(); !asked {
			return
		}
	}
}

func (s *scheduler) beginOffer() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.availableLocked() {
		return false
	}
	s.mu.granted, s.mu.denied = true, false
	s.offers.Add(1)
	return true
}

// release makes the grant available, and reports whether the store has asked for it meanwhile.
func (s *scheduler) release() (asked bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.granted = false
	return s.mu.denied
}
