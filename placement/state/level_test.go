package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// passAtLevel is pass with members and gateways of a level.
func (c *crew) passAtLevel(d time.Duration, others topology.Level, complete bool) {
	for range d / time.Second {
		c.s.HearLevel(c.now, others, complete)
		c.pass(time.Second)
	}
}

func TestTheLevelIsTheLowest(t *testing.T) {
	c := newCrew(t)
	others, complete := topology.Level7, true
	want := func(after time.Duration, level topology.Level, when string) {
		t.Helper()
		c.passAtLevel(after, others, complete)
		if got := c.m().Level; got != level {
			t.Fatalf("%s: level %d, want %d", when, got, level)
		}
	}
	restart := func(level topology.Level) {
		c.beats[0].Service.Level, c.beats[0].Boot = level, ashlar.BootID(ashlar.NewID())
	}
	want(0, topology.Level7, "in a new cluster")

	restart(topology.Level6)
	if _, err := c.s.Heartbeat(c.now, c.beats[0]); err != nil || c.s.Pending().Level != topology.Level6 {
		t.Fatalf("the map that admits a host of version 6 has level %d: %v", c.m().Level, err)
	}
	c.s.Written()
	c.offline[0] = true
	c.s = New(c.cfg, c.s.Current(), c.now)
	want(20*time.Second, topology.Level6, "under a new leader, while the older host is offline")
	want(2*time.Minute, topology.Level7, "when it is marked out")
	restart(topology.Level7)
	c.offline[0] = false

	since := c.m().LevelSince
	others = 5
	want(time.Second, topology.Level6, "with a member of version 5")
	others = topology.Level7
	want(2*time.Second, topology.Level6, "while a gateway may be reconnecting")
	complete = false
	want(10*time.Second, topology.Level6, "while a member has not reported")
	complete = true
	want(time.Second, topology.Level7, "when it has")
	if c.m().LevelSince <= since {
		t.Error("the map does not reveal the rollback")
	}
}
