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

func TestCancelStopsTheDrain(t *testing.T) {
	c := newCrew(t)
	before := c.m()
	has, _ := c.positions(1, 1)
	c.drain(1, 1, true)
	c.fill(1)
	c.beats[1].Moves.Filled = c.beats[1].Moves.Filled[:2]
	c.pass(time.Second)
	c.drain(1, 1, false)
	c.want("cancelled after two positions had moved", 1, 1, has-2, 0)
	if n := changed(before, c.m()); n != 2 || !c.m().Filling() {
		t.Errorf("%d positions are elsewhere; newer pieces are fetched back: %v", n, c.m().Filling())
	}
	c.drain(1, 1, true)
	c.want("drained again at once", 1, 1, 0, has-2)
}

func TestCancelWhileTheDiskIsOffline(t *testing.T) {
	c := newCrew(t)
	has, _ := c.positions(1, 1)
	c.drain(1, 1, true)
	c.offline[1] = true
	c.pass(5 * time.Second)
	c.drain(1, 1, false)
	c.want("offline", 1, 1, 0, has)
	c.offline[1] = false
	c.pass(time.Second)
	c.want("back", 1, 1, has, 0)
}

func TestRebuildLeavesFreeSpace(t *testing.T) {
	c := newCrew(t)
	const position = 1 << 40 / 100 * 8 // disks with 10 or 11 are 80 or 88 % full
	for h := range c.beats {
		for d := range c.beats[h].Disks {
			has, _ := c.positions(h, d)
			c.beats[h].Disks[d].Used = uint64(has) * position
		}
	}
	c.offline[0] = true
	c.pass(3 * time.Minute) // several attempts
	for h := 1; h < len(c.beats); h++ {
		for d := range 3 {
			if has, _ := c.positions(h, d); has > 11 {
				t.Errorf("disk %d of host %d is to hold %d positions, 11 fit", d, h, has)
			}
		}
	}
	if !c.m().Filling() || c.code(health.GroupsNoDisk) == "" {
		t.Errorf("what fits is rebuilt: %v; the rest is reported: %q", c.m().Filling(), c.code(health.GroupsNoDisk))
	}
}

// The disks that were predicted are fuller by the time of the order. A new search would avoid them.
func TestADrainFollowsItsPrediction(t *testing.T) {
	c := newCrew(t)
	_, n := c.m().DiskByID(ashlar.DiskID{2, 1})
	seen := c.m().Clone()
	seen.Disks[n].Drain = true
	changes, err := Vacate(seen, Places(seen, func(topology.DiskNum) uint64 { return 0 }), Pinned(seen))
	if err != nil || len(changes) < 2 {
		t.Fatal(changes, err)
	}
	for _, change := range changes {
		id := seen.Disks[change.To].ID
		c.beats[id[0]-1].Disks[id[1]].Used = 1 << 40 / 100 * (FullShare + 1)
	}
	c.pass(time.Second)
	slices.Reverse(seen.Groups[changes[0].Group].Disks) // this group has changed too
	if err := c.s.Drain([]topology.DiskNum{n}, true); err != nil {
		t.Fatal(err)
	}
	c.s.FollowDrain(seen, changes)
	c.pass(time.Second)
	for i, change := range changes {
		if got := c.m().Groups[change.Group].Disks[change.Position]; (got == change.To) != (i > 0) || got == n {
			t.Errorf("change %d, %+v: the position is on disk %d", i, change, got)
		}
	}
}

// Between a plan and its order, the disk that it has chosen gets another position of the group back.
func TestAPlanGivesNoDiskASecondPositionOfAGroup(t *testing.T) {
	c := newCrew(t)
	_, n := c.m().DiskByID(ashlar.DiskID{2, 1})
	g := slices.IndexFunc(c.m().Groups, func(g topology.Group) bool { return slices.Contains(g.Disks, n) })
	other := (slices.Index(c.m().Groups[g].Disks, n) + 1) % len(c.m().Groups[g].Disks)
	c.drain(1, 1, true)
	seen := c.m().Clone()
	changes := []layout.Change{{Group: ashlar.GroupID(g), Position: other, From: seen.Groups[g].Disks[other], To: n}}
	c.drain(1, 1, false)
	if err := c.s.Give(seen, changes); !ashlar.Is(err, ashlar.Stale) {
		t.Errorf("the group is on %v: %v", c.m().Groups[g].Disks, err)
	}
}

// A position that is being filled stays on its drained disk, so a rebuild must count it for that zone and host.
func TestARebuildCountsAPositionThatIsFillingOnADrainedDisk(t *testing.T) {
	const drained, source = 0, 1 // of one host
	for failed := 3; failed < 18; failed++ {
		c := newCrew(t)
		m := c.m().Clone()
		for g := range m.Groups {
			row := m.Groups[g].Disks
			if i := slices.Index(row, drained); i >= 0 {
				m.Groups[g].Fills = []topology.Fill{{Position: uint8(i), From: source, Since: m.Epoch}}
			}
		}
		m.Disks[drained].Drain, m.Disks[source].Drain = true, true // otherwise the source would get the positions back
		c.s = New(c.cfg, m, c.now)
		id := m.Disks[failed].ID
		c.fail(int(id[0]-1), int(id[1]), true)
		c.pass(compareMax + 20*time.Second)
		if positionsOf(c.m(), topology.DiskNum(failed)) > 0 || positionsOf(c.m(), drained) == 0 {
			t.Fatalf("disk %d keeps %d positions, and the drained one %d", failed, positionsOf(c.m(), topology.DiskNum(failed)), positionsOf(c.m(), drained))
		}
		if broken := layout.Check(c.m()); len(broken) > 0 {
			t.Errorf("after the rebuild of disk %d: %v", failed, broken)
		}
	}
}
