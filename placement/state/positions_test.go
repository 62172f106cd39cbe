package state

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

const tick = 500 * time.Millisecond

// addDisk gives the first host a fourth disk, which has no position.
func (c *crew) addDisk() {
	c.beats[0].Disks = append(c.beats[0].Disks, Disk{ID: ashlar.DiskID{1, 3}, Name: "a3", Bytes: 1 << 40, Sequence: 1})
	c.pass(time.Second)
}

func (c *crew) useAll(bytes uint64) {
	for _, hb := range c.beats {
		for d := range hb.Disks {
			hb.Disks[d].Used = bytes
		}
	}
	c.pass(tick)
}

func TestHalfOfTheDisksOfAHostGetTheGraceOfADisk(t *testing.T) {
	c := newCrew(t)
	c.addDisk()
	c.fail(0, 0, true)
	c.fail(0, 1, true)
	c.pass(tick)
	for _, step := range []struct {
		wait time.Duration
		want topology.DiskState
	}{{c.cfg.Settings.DiskOutAfter(), topology.DiskFailed}, {tick, topology.DiskOut}} {
		c.pass(step.wait)
		if c.m().Disks[0].State != step.want {
			t.Errorf("the disk is %v, want %v", c.m().Disks[0].State, step.want)
		}
	}
}

func TestAPositionThatReturnsRejectsOlderMaps(t *testing.T) {
	c := newCrew(t)
	c.drain(0, 0, true)
	drained := c.m()
	c.drain(0, 0, false)
	for g, group := range c.m().Groups {
		if !slices.Equal(group.Disks, drained.Groups[g].Disks) != (group.Moved > drained.Epoch) {
			t.Errorf("group %d is %+v after epoch %d", g, group, drained.Epoch)
		}
	}
}

func TestASearchForDisksThatFailedIsRepeatedLater(t *testing.T) {
	c := newCrew(t)
	has, _ := c.positions(0, 0)
	c.useAll(1 << 40)
	c.drain(0, 0, true) // it searches on the first of two ticks
	c.useAll(0)
	c.pass(replanAfter - 3*tick)
	c.want("during the pause", 0, 0, has, 0)
	c.pass(tick)
	c.want("after it", 0, 0, 0, has)

	c = newCrew(t)
	c.useAll(1 << 40)
	c.drain(0, 0, true)
	c.drain(0, 0, false)
	c.useAll(0)
	c.drain(0, 0, true)
	c.want("a new drain does not wait", 0, 0, 0, has)
}

func TestASearchForDisksThatSucceededDoesNotDelayTheNext(t *testing.T) {
	c := newCrew(t)
	first, _ := c.positions(0, 0)
	second, _ := c.positions(1, 1)
	c.fail(0, 0, true)
	c.pass(2 * tick)
	c.fail(1, 1, true)
	c.pass(c.cfg.Settings.DiskOutAfter())
	c.want("the first disk is out", 0, 0, 0, first)
	c.pass(2 * tick)
	c.want("the second disk is out", 1, 1, 0, second)
}

func TestOfflineAndNearlyFullDisksAreClosed(t *testing.T) {
	m := newCrew(t).m().Clone()
	m.Disks[2].State = topology.DiskFailed
	limit := m.Disks[0].Bytes / 100 * FullShare
	for _, d := range Places(m, func(n topology.DiskNum) uint64 { return limit + uint64(one(n == 1)) }) {
		if d.Closed != (d.Num == 1 || d.Num == 2) {
			t.Errorf("%+v", d)
		}
	}
}

func TestTheZoneRuleIsRestoredOnlyAfterAReturn(t *testing.T) {
	c := newCrew(t)
	c.addDisk()
	for range 2 {
		g := &c.s.edit().Groups[0]
		g.Disks[1] = g.Disks[0]/3*3 + (g.Disks[0]+1)%3 // on the same host
		c.pass(2 * replanAfter)
		if len(layout.Check(c.m())) == 0 {
			t.Fatal("data moves without a reason")
		}
		c.fail(0, 3, true)
		c.pass(c.cfg.Settings.DiskOutAfter() + time.Second)
		c.fill(0, 1, 2, 3, 4, 5)
		c.pass(time.Second)
		c.fail(0, 3, false)
		c.pass(replanAfter + time.Second)
		c.fill(0, 1, 2, 3, 4, 5)
		c.pass(time.Second)
		if len(layout.Check(c.m())) > 0 {
			t.Fatalf("after a disk has returned: %v", layout.Check(c.m()))
		}
	}
}

func TestAFillNeedsNoReportOfAnOfflineHost(t *testing.T) {
	c := newCrew(t)
	c.compare(0, 1, 2, 3, 4, 5)
	c.offline[4] = true
	c.pass(c.cfg.Settings.OutAfter + 6*time.Second)
	c.fill(0, 1, 2, 3, 5)
	c.compare(0, 1, 2, 3, 5)
	c.beats[0].Moves.Filled = append(c.beats[0].Moves.Filled, health.Filled{Group: ashlar.GroupID(len(c.m().Groups))}) // of a newer map
	c.pass(time.Second)
	c.want("after the comparison", 4, 0, 0, 0)
}

func TestADiskInDoubtWaitsOnlyForHostsThatAreUp(t *testing.T) {
	c := newCrew(t)
	check := func() {
		for h := range c.beats {
			c.beats[h].Checked = c.m().Epoch
		}
		c.pass(time.Second)
	}
	c.beats[0].Disks[0].Sequence, c.offline[5] = 9, true
	c.pass(5 * time.Second)
	check()
	c.beats[0].Disks[0].Sequence = 8
	c.pass(time.Second)
	if c.m().Disks[0].Doubt == 0 || c.s.Facts().Unchecked != 5 || !c.m().CheckDue {
		t.Errorf("%+v, and %d hosts check", c.m().Disks[0], c.s.Facts().Unchecked)
	}
	check()
	if c.m().Disks[0].Doubt != 0 {
		t.Errorf("%+v", c.m().Disks[0])
	}
}

func TestANewLeaderMovesNothingWhileShard0IsSilent(t *testing.T) {
	c := newCrew(t)
	for h := range c.beats {
		c.beats[h].Service.Level = topology.Level6
	}
	has, _ := c.positions(0, 0)
	c.s = New(c.cfg, c.m(), c.now)
	c.fail(0, 0, true)
	c.pass(compareMax)
	c.want("while its map may be outdated", 0, 0, has, 0)
	c.pass(tick)
	c.want("after the wait", 0, 0, 0, has)
}

func TestOnlyHostsThatAreUpCountAsComparing(t *testing.T) {
	c := newCrew(t)
	c.beats[0].Comparing, c.beats[5].Comparing = true, true
	c.pass(time.Second)
	c.offline[5] = true
	c.pass(5 * time.Second)
	if got := c.s.Facts().Comparing; len(got) != 1 || got[0] != c.beats[0].Name {
		t.Errorf("%q are comparing", got)
	}
	c.beats[0].Comparing = false
	c.pass(time.Second)
	if got := c.s.Facts().Comparing; len(got) > 0 {
		t.Errorf("%q are still comparing", got)
	}
}
