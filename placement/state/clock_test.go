package state

import (
	"testing"
	"time"
	"unsafe"

	"ashlar/placement/topology"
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

// TestClockIsSet: a host goes down, and a minute later somebody sets the leader's clock, or a member
// with another clock takes over. The host gets its grace period, no less and no more, and hosts lost
// together are still seen to be.
func TestClockIsSet(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		step     time.Duration
		takeover bool
	}{
		"forward": {step: 3 * time.Hour}, "back": {step: -3 * time.Hour},
		"next leader ahead": {step: 3 * time.Hour, takeover: true}, "next leader behind": {step: -3 * time.Hour, takeover: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCrowd(t, 12, 1)
			step := time.Duration(0)
			run := func(length time.Duration, silent int) {
				for range int(length / (250 * time.Millisecond)) {
					c.now = c.now.Add(250 * time.Millisecond)
					for _, hb := range c.beats[silent:] {
						if _, err := c.m.Heartbeat(stepped(c.now, step), hb); err != nil {
							t.Fatal(err)
						}
					}
					c.m.Tick(stepped(c.now, step))
					c.write()
				}
			}
			state := func(n int) topology.HostState { return c.m.Current().Hosts[n].State }
			run(time.Minute, 1)
			step = test.step
			if test.takeover {
				c.m = New(c.m.cfg, c.m.Current(), stepped(c.now, step))
			}
			run(8*time.Minute, 1)
			if got := state(0); got != topology.HostDown {
				t.Errorf("%v 9 minutes into a grace of 10", got)
			}
			run(3*time.Minute, 1)
			if got := state(0); got != topology.HostOut {
				t.Errorf("%v after its grace", got)
			}
			// Three of eleven fall silent within 10 s, and the clock is set in between.
			run(4*time.Second, 3)
			step -= test.step
			run(4*time.Second, 4)
			if s := c.m.Facts().Suspected; len(s) != 3 {
				t.Errorf("lost together: %v", s)
			}
		})
	}
}
