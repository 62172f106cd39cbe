package diskmgr

// A read that the drive has received cannot be recalled. Bad sectors lie together, as do the pieces that clients read
// together, so a queue of such reads would fail one after the other and stop the drive for that long. A read
// that has other sources therefore waits here for a nearby one that may be failing. On a hard disk with bad places,
// that is any. Waiting costs a seek, so a sound hard disk gets all reads as long as it makes progress.

import (
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
)

const (
	nearbyBytes = 16 * ashlar.MiB
	// A drive that says it rotates, and is quicker than seekingFrom, is a virtual one that needs a deep queue.
	seekingFrom = 2 * time.Millisecond
	// On any drive, a read that has taken doubtfulFrom may be failing.
	doubtfulFrom = 50 * time.Millisecond
)

// underway has the reads that are at the device.
type underway struct {
	rotating bool

	mu      sync.Mutex
	reads   []*read
	typical time.Duration // a moving average of their times
	lastEnd time.Time
}

type read struct {
	from, to int64
	began    time.Time
	ended    chan struct{} // closed by leave; nil if nobody waits
}

// enter adds a read. If that should wait for another, it returns the end and the age of that one instead.
func (u *underway) enter(off int64, bytes int, effort diskstate.Effort, sound bool, now time.Time) (own *read, ended <-chan struct{}, age time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	seeks := u.rotating && u.typical >= seekingFrom
	for _, r := range u.reads {
		near := r.from-nearbyBytes < off+int64(bytes) && off < r.to+nearbyBytes
		age := now.Sub(r.began)
		if seeks && sound { // until the last one ended, it was only queued
			age = min(age, now.Sub(u.lastEnd))
		}
		if effort != diskstate.FullEffort && near && (seeks && !sound || age >= doubtfulFrom) {
			if r.ended == nil {
				r.ended = make(chan struct{})
			}
			return nil, r.ended, age
		}
	}
	own = &read{from: off, to: off + int64(bytes), began: now}
	u.reads = append(u.reads, own)
	return own, nil, 0
}

func (u *underway) leave(own *read, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.reads = slices.DeleteFunc(u.reads, func(r *read) bool { return r == own })
	u.typical += (min(now.Sub(own.began), 4*seekingFrom) - u.typical) / 8
	u.lastEnd = now
	if own.ended != nil {
		close(own.ended)
	}
}

// awaitTurn admits a read, and returns when it may go to the device. The caller then calls underway.leave.
func (m *monitor) awaitTurn(off int64, bytes int, effort diskstate.Effort) (*read, error) {
	for {
		if err := m.admit(off, bytes, effort); err != nil {
			return nil, err
		}
		own, ended, age := m.underway.enter(off, bytes, effort, m.sound(), m.now())
		if own != nil {
			return own, nil
		}
		select {
		case <-ended:
		case <-time.After(failedBurst - age): // should that read fail, the budget is exhausted
			if effort == diskstate.SkipSuspected {
				return nil, &diskstate.Postponed{Until: ended}
			}
			return nil, m.declinedError()
		}
	}
}
