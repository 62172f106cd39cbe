package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestFeatureLevelIsTheLowest(t *testing.T) {
	c := newCrew(t)
	others, complete := topology.Level4, true
	want := func(after time.Duration, level topology.Level, when string) {
		t.Helper()
		for range after / time.Second {
			c.pass(time.Second)
			c.s.HearLevel(c.now, others, complete)
			if c.s.Pending() != nil {
				c.s.Written()
			}
		}
		if got := c.m().FeatureLevel(); got != level {
			t.Fatalf("%s: level %d, want %d", when, got, level)
		}
	}
	restart := func(host int, s health.Service) {
		c.beats[host].Service, c.beats[host].Boot = s, ashlar.BootID(ashlar.NewID())
	}
	current := health.Service{Level: topology.Level4}
	for i := range c.beats {
		want(time.Second, topology.Level3, "with a host of version 3")
		restart(i, current)
	}
	want(time.Second, topology.Level4, "after the upgrade")

	restart(0, health.Service{Version: "development"})
	if _, err := c.s.Heartbeat(c.now, c.beats[0]); err != nil || c.s.Pending().Level != topology.Level2 {
		t.Fatalf("the map that admits a host of version 2 has level %d: %v", c.m().Level, err)
	}
	c.s.Written()
	c.offline[0] = true
	c.s = New(c.cfg, c.s.Current(), c.now)
	want(20*time.Second, topology.Level2, "under a new leader, while the older host is offline")
	want(2*time.Minute, topology.Level4, "when it is marked out")
	restart(0, current)
	c.offline[0] = false

	since := c.m().LevelSince
	others = topology.Level3
	want(time.Second, topology.Level3, "with a gateway of version 3")
	others = topology.Level4
	want(2*time.Second, topology.Level3, "while that gateway may be reconnecting")
	complete = false
	want(10*time.Second, topology.Level3, "while a member has not reported")
	complete = true
	want(time.Second, topology.Level4, "when it has")
	if c.m().LevelSince <= since {
		t.Error("the map does not reveal the rollback")
	}

	dropped := c.s.Current().Clone()
	dropped.Level, dropped.PartitionsMove = 0, true
	for i := range dropped.Hosts {
		dropped.Hosts[i].Level = 0
	}
	c.s, c.offline[1] = New(c.cfg, dropped, c.now), true
	want(20*time.Second, topology.Level3, "after a leader of version 3, while a host is offline")
	c.offline[1] = false
	want(time.Second, topology.Level4, "when it is back")
}
