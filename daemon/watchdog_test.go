package daemon

import (
	"testing"
	"time"
	"unsafe"
)

// stepped returns t as it reads when the clock was set forward by step after the
// process began: the time of day has moved, the monotonic clock has not.
func stepped(t time.Time, step time.Duration) time.Time {
	// time.Time: a flag, 33 bits of seconds and 30 bits of nanoseconds.
	(*struct {
		wall uint64
		ext  int64
		loc  *time.Location
	})(unsafe.Pointer(&t)).wall += uint64(step/time.Second) << 30
	return t
}

// TestClockStepIsNoStall: a clock that is set, as by the first synchronization
// after boot, does not make a healthy host look stuck, nor a stuck one healthy.
func TestClockStepIsNoStall(t *testing.T) {
	t.Parallel()
	h := &Host{}
	if h.beating() {
		t.Error("beating before the first heartbeat")
	}
	for _, step := range []time.Duration{-3 * time.Hour, 0, 3 * time.Hour} {
		beat := stepped(time.Now(), step)
		h.lastBeat.Store(&beat)
		if !h.beating() {
			t.Errorf("a clock set by %v stops the watchdog's feeding", -step)
		}
		old := stepped(time.Now().Add(-beatStale), step)
		h.lastBeat.Store(&old)
		if h.beating() {
			t.Errorf("a clock set by %v hides that the heartbeats stopped", -step)
		}
	}
}
