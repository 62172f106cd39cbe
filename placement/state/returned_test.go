package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// afterZoneOutage returns a cluster whose zone x is back after half of the groups were rebuilt in the
// other zones. The rest are being filled again, so the leader has not restored the zone rule yet.
func afterZoneOutage(t *testing.T) *crew {
	c := newCrew(t)
	c.offline[0], c.offline[3] = true, true
	c.pass(5 * time.Second)
	if err := c.s.DeclareLost(c.now, []string{"a", "d"}); err != nil {
		t.Fatal(err)
	}
	c.pass(time.Second)
	c.fill(1, 2, 4, 5)
	for _, h := range []int{1, 2, 4, 5} {
		filled := c.beats[h].Moves.Filled
		c.beats[h].Moves = &health.Moves{Filled: filled[:len(filled)/2]}
	}
	c.pass(time.Second)
	clear(c.offline)
	c.pass(time.Second)
	if c.code(health.LayoutBroken) == "" || !c.m().Filling() {
		t.Fatal("the outage has left no violation, or no position to fill")
	}
	return c
}

// useInReturnedZone sets the bytes in use on each disk of zone x.
func (c *crew) useInReturnedZone(bytes uint64) {
	for _, h := range []int{0, 3} {
		for d := range c.beats[h].Disks {
			c.beats[h].Disks[d].Used = bytes
		}
	}
}

// finishMoves lets the leader start moves, and the hosts complete them.
func (c *crew) finishMoves() {
	for range 3 {
		c.fill(0, 1, 2, 3, 4, 5)
		c.pass(replanAfter + time.Second)
	}
}

func TestZoneRuleIsRestoredAfterOutage(t *testing.T) {
	for name, meanwhile := range map[string]func(*crew){
		"same leader": func(*crew) {},
		"new leader":  func(c *crew) { c.s = New(c.cfg, c.s.Current(), c.now); c.pass(compareMax) },
		"new leader, and the zone starts late": func(c *crew) {
			c.fill(0, 1, 2, 3, 4, 5)
			c.pass(time.Second)
			c.s = New(c.cfg, c.s.Current(), c.now)
			c.offline[0], c.offline[3] = true, true
			c.pass(time.Minute)
			clear(c.offline)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := afterZoneOutage(t)
			meanwhile(c)
			c.finishMoves()
			if broken := c.code(health.LayoutBroken); broken != "" {
				t.Error(broken)
			}
		})
	}
}

// A new leader does not know how full a disk is until its host has listed all disks.
func TestZoneRuleWaitsForDiskReports(t *testing.T) {
	c := afterZoneOutage(t)
	c.fill(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	before, complete := c.s.Current(), c.beats[0]
	c.s = New(c.cfg, before, c.now)
	c.beats[0].Full, c.beats[0].Disks = false, nil
	c.finishMoves()
	if n := changed(before, c.m()); n != 0 {
		t.Fatalf("%d positions moved before host a listed its disks", n)
	}
	c.beats[0] = complete
	c.finishMoves()
	if broken := c.code(health.LayoutBroken); broken != "" {
		t.Error(broken)
	}
}

// A violation that an operator causes needs a plan, also after an earlier outage and under a new leader.
func TestChangedZoneNeedsPlan(t *testing.T) {
	c := afterZoneOutage(t)
	c.finishMoves()
	before := c.m()
	c.beats[0].Zone = "y"
	c.pass(time.Second)
	c.s = New(c.cfg, c.s.Current(), c.now)
	c.finishMoves()
	if n := changed(before, c.m()); n != 0 {
		t.Errorf("%d positions moved without a plan", n)
	}
	if c.code(health.LayoutBroken) == "" {
		t.Error("the status reports no violation")
	}
}

func TestChangedZoneNeedsPlanWhileTheRuleIsNotRestored(t *testing.T) {
	for name, change := range map[string]func(*crew){
		"a host changes its zone": func(c *crew) { c.beats[1].Zone = "w" },
		"a zone is added": func(c *crew) {
			hb := c.beats[1]
			hb.Name, hb.Zone, hb.Boot = "g", "w", ashlar.BootID{7}
			hb.Disks = []Disk{{ID: ashlar.DiskID{7}, Name: "g0", Bytes: 1 << 40, Sequence: 1}}
			c.beats = append(c.beats, hb)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := afterZoneOutage(t)
			c.useInReturnedZone(1 << 40)
			c.finishMoves()
			before := c.m()
			change(c)
			c.useInReturnedZone(0)
			c.pass(zoneRulePause)
			c.finishMoves()
			if n := changed(before, c.m()); n != 0 {
				t.Errorf("%d positions moved without a plan", n)
			}
		})
	}
}

// The disks that have returned cannot take positions at the first attempt, but later.
func TestZoneRuleIsRestoredOnceDisksHaveSpace(t *testing.T) {
	c := afterZoneOutage(t)
	c.useInReturnedZone(1 << 40)
	c.finishMoves()
	if c.code(health.LayoutBroken) == "" {
		t.Fatal("full disks have got positions")
	}
	c.s = New(c.cfg, c.s.Current(), c.now)
	c.pass(compareMax)
	c.finishMoves()
	searched := c.s.seats.tried
	c.pass(3 * zoneRulePause)
	if c.s.seats.tried != searched {
		t.Error("the search is repeated although nothing has changed")
	}
	c.useInReturnedZone(0)
	c.pass(time.Minute)
	c.finishMoves()
	if broken := c.code(health.LayoutBroken); broken != "" {
		t.Error(broken)
	}
	if returned := returnedDisks(c.m()); len(returned) > 0 {
		t.Errorf("the attempts do not end for disks %v", returned)
	}
}
