package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const crewTick = 500 * time.Millisecond

// newCrewWithPortions returns a cluster that restores the zone rule for so many groups at a tick.
func newCrewWithPortions(t *testing.T, groups int) *crew {
	c := newCrew(t)
	c.setPortionWork(groups * searchWork(&c.m().Groups[0]))
	return c
}

// setPortionWork configures the current leader and all later ones.
func (c *crew) setPortionWork(work int) {
	c.cfg.PortionWork = work
	c.s.cfg = c.cfg
}

// loseZone declares both hosts of a zone lost.
func (c *crew) loseZone(zone int) {
	c.t.Helper()
	c.offline[zone], c.offline[zone+3] = true, true
	c.pass(5 * time.Second)
	if err := c.s.DeclareLost(c.now, []string{c.beats[zone].Name, c.beats[zone+3].Name}); err != nil {
		c.t.Fatal(err)
	}
}

// tickAndCount runs one tick, and returns the number of groups in which it has moved positions.
func (c *crew) tickAndCount() (groups int) {
	before := c.m().Clone()
	c.pass(crewTick)
	for g := range before.Groups {
		groups += one(!slices.Equal(before.Groups[g].Disks, c.m().Groups[g].Disks))
	}
	return groups
}

// wantPortions checks that positions of all groups move, in full portions at consecutive ticks.
func (c *crew) wantPortions(groups int) {
	c.t.Helper()
	for left := len(c.m().Groups); left > 0; left -= groups {
		if got, want := c.tickAndCount(), min(left, groups); got != want {
			c.t.Fatalf("with %d groups left, a tick has changed %d, want %d", left, got, want)
		}
	}
}

// rebuildAndReturn completes the rebuild and brings all hosts back. The next tick restores the zone rule.
func (c *crew) rebuildAndReturn() {
	c.finishMoves()
	clear(c.offline)
}

func TestZoneIsRebuiltAndRestoredInPortions(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			groups, zone := 1+rng.IntN(7), rng.IntN(3)
			c, whole := newCrewWithPortions(t, groups), newCrew(t)
			c.loseZone(zone)
			c.wantPortions(vacateSpeedup * groups)
			c.rebuildAndReturn()
			c.wantPortions(groups)
			if broken := c.code(health.LayoutBroken); broken != "" {
				t.Error(broken)
			}
			if returned := returnedDisks(c.m()); len(returned) > 0 {
				t.Errorf("the attempts do not end for disks %v", returned)
			}

			whole.loseZone(zone)
			whole.wantPortions(len(whole.m().Groups))
			whole.rebuildAndReturn()
			whole.wantPortions(len(whole.m().Groups))
			if n := changed(whole.m(), c.m()); n != 0 {
				t.Errorf("%d positions differ from those of a single search", n)
			}
		})
	}
}

// restoringCrew returns a cluster that has restored the zone rule for its first group after the loss of zone x.
func restoringCrew(t *testing.T) *crew {
	c := newCrewWithPortions(t, 1)
	c.loseZone(0)
	c.rebuildAndReturn()
	if n := c.tickAndCount(); n != 1 {
		t.Fatalf("the first portion has changed %d groups", n)
	}
	return c
}

func TestInterruptedPassRestoresTheZoneRule(t *testing.T) {
	for name, interrupt := range map[string]func(*crew){
		"new leader": func(c *crew) { c.s = New(c.cfg, c.s.Current(), c.now) },
		"groups double": func(c *crew) {
			if err := c.s.Double(2 * len(c.m().Groups)); err != nil {
				c.t.Fatal(err)
			}
		},
		"the zone is full for a while": func(c *crew) {
			c.useInReturnedZone(1 << 40)
			c.pass(2 * time.Second)
			c.useInReturnedZone(0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := restoringCrew(t)
			interrupt(c)
			c.pass(2 * zoneRulePause)
			c.finishMoves()
			c.finishMoves()
			if broken := c.code(health.LayoutBroken); broken != "" {
				t.Error(broken)
			}
		})
	}
}

func TestRebuildInterruptsThePassForTheZoneRule(t *testing.T) {
	c := restoringCrew(t)
	c.fail(1, 0, true)
	_, lost := c.m().DiskByID(c.beats[1].Disks[0].ID)
	for !Gone(c.m(), lost) {
		c.pass(crewTick)
	}
	if c.s.seats.restoring != nil {
		t.Fatal("the pass continues during a rebuild")
	}
	c.pass(time.Duration(len(c.m().Groups)/vacateSpeedup) * crewTick)
	if n := positionsOf(c.m(), lost); n > 0 {
		t.Fatalf("%d positions are not being rebuilt", n)
	}
	c.finishMoves()
	c.finishMoves()
	if broken := c.code(health.LayoutBroken); broken != "" {
		t.Error(broken)
	}
}

// A disk reports its space as free until the data arrives, so every portion sees the same space.
func TestPortionsShareTheFreeSpace(t *testing.T) {
	positionsInZone := func(groups int) int {
		c := newCrewWithPortions(t, groups)
		c.loseZone(0)
		c.rebuildAndReturn()
		for h := range c.beats {
			for d := range c.beats[h].Disks {
				c.beats[h].Disks[d].Used = 1 << 39
			}
		}
		c.useInReturnedZone(1 << 40 / 100 * 80)
		c.pass(20 * time.Second)
		return countPositions(c.m(), func(n topology.DiskNum) bool { return c.m().Zone(n) == "x" })
	}
	if got, want := positionsInZone(1), positionsInZone(32); got != want || want == 0 {
		t.Errorf("the nearly full zone gets %d positions in portions, and %d in a single search", got, want)
	}
}

// Positions that find no disk must neither hold up the groups after them, nor be searched at every tick.
func TestPassContinuesAfterPositionsWithoutDisk(t *testing.T) {
	c := newCrewWithPortions(t, 1)
	for h := range c.beats {
		for d := range c.beats[h].Disks {
			c.beats[h].Disks[d].Used = 1 << 40
		}
	}
	c.loseZone(0)
	c.pass(time.Duration(len(c.m().Groups)/vacateSpeedup) * crewTick)
	if got, want := c.s.seats.unplaced, 2*len(c.m().Groups); got != want {
		t.Errorf("%d positions are known to have no disk, want %d", got, want)
	}
	searched := c.s.seats.tried
	c.pass(replanAfter - time.Second)
	if c.s.seats.tried != searched {
		t.Error("the search is repeated without a pause")
	}
}

func TestPassDoesNotReportAnEarlierLackOfDisks(t *testing.T) {
	c := newCrewWithPortions(t, 1)
	c.drain(1, 0, true) // an emptied disk stays in the map
	c.finishMoves()
	c.useAll(1 << 40)
	c.drain(2, 0, true)
	c.pass(replanAfter)
	if c.code(health.GroupsNoDisk) == "" {
		t.Fatal("full disks have got positions")
	}
	c.drain(2, 0, false)
	c.useAll(0)
	c.loseZone(0)
	c.pass(crewTick)
	if c.s.seats.vacating == nil {
		t.Fatal("the pass has only one portion")
	}
	if noDisk := c.code(health.GroupsNoDisk); noDisk != "" {
		t.Error(noDisk)
	}
}

// The positions of one portion can be filled before a later portion has moved the rest of a disk.
func TestEventsCoverAllPortions(t *testing.T) {
	c := newCrewWithPortions(t, 1)
	want := map[string]int{}
	for _, h := range []int{0, 3} {
		for d, disk := range c.beats[h].Disks {
			want[disk.Name], _ = c.positions(h, d)
		}
	}
	c.loseZone(0)
	events := map[string]int{}
	for range len(c.m().Groups) {
		c.fill(1, 2, 4, 5)
		c.pass(crewTick)
		for _, e := range c.s.Events() {
			events[e.Code]++
			if (e.Code == RepairBegun || e.Code == RepairDone) && e.Fields[3] != want[e.Fields[1].(string)] {
				t.Errorf("%s %v, want the groups %v", e.Code, e.Fields, want)
			}
		}
	}
	if events[RepairBegun] != len(want) || events[RepairDone] != len(want) {
		t.Errorf("%d disks have the events %v", len(want), events)
	}
}

func TestStoppedDrainOfAnOfflineDiskIsNotLoggedAsDone(t *testing.T) {
	c := newCrew(t)
	c.setPortionWork(1)
	c.drain(2, 0, true)
	c.pass(crewTick)
	c.useAll(1 << 40) // the later portions find no disk
	c.finishMoves()
	c.offline[2] = true
	c.pass(5 * time.Second)
	c.drain(2, 0, false)
	c.pass(time.Second)
	if has, _ := c.positions(2, 0); has == 0 {
		t.Fatal("the disk is empty")
	}
	var codes []string
	for _, e := range c.s.Events() {
		codes = append(codes, e.Code)
	}
	if !slices.Equal(codes, []string{DrainBegun}) {
		t.Errorf("the events are %v, want only %s", codes, DrainBegun)
	}
}
