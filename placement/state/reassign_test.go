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

// crew is a cluster of six hosts with three disks each in three zones, and their heartbeats.
type crew struct {
	t       *testing.T
	cfg     Config
	s       *Machine
	now     time.Time
	beats   []Heartbeat
	offline map[int]bool
}

func newCrew(t *testing.T) *crew {
	c := &crew{t: t, now: time.Unix(2e9, 0), offline: map[int]bool{}, cfg: Config{
		Cluster: ashlar.ClusterID{1}, Shards: 1, ExpectHosts: 6, ExpectDisks: 18,
		Settings: topology.Settings{
			Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, GroupBits: 5, DownAfter: 3 * time.Second, OutAfter: 100 * time.Second,
		},
	}}
	c.s = New(c.cfg, nil, c.now)
	for h := range 6 {
		name := string(rune('a' + h))
		hb := Heartbeat{Name: name, Zone: string(rune('x' + h%3)), Boot: ashlar.BootID{byte(h + 1)}, Full: true, Moves: &health.Moves{}}
		hb.Service.Level = topology.CurrentLevel()
		for d := range 3 {
			hb.Disks = append(hb.Disks, Disk{ID: ashlar.DiskID{byte(h + 1), byte(d)}, Name: name + string(rune('0'+d)), Bytes: 1 << 40, Sequence: 1})
		}
		c.beats = append(c.beats, hb)
	}
	c.pass(time.Second)
	if !c.m().Formed() {
		t.Fatal("not formed")
	}
	return c
}

func (c *crew) m() *topology.Map { return c.s.Map() }

func (c *crew) pass(d time.Duration) {
	c.t.Helper()
	for end := c.now.Add(d); c.now.Before(end); {
		c.now = c.now.Add(500 * time.Millisecond)
		for h, hb := range c.beats {
			if c.offline[h] {
				continue
			}
			if _, err := c.s.Heartbeat(c.now, hb); err != nil {
				c.t.Fatal(err)
			}
		}
		c.s.Tick(c.now)
		if c.s.Pending() != nil {
			c.s.Written()
		}
	}
}

func (c *crew) fail(h, d int, failed bool) { c.beats[h].Disks[d].Failed = failed }

// positions counts those of a disk, and those that are being filled from it.
func (c *crew) positions(h, d int) (has, from int) {
	_, n := c.m().DiskByID(ashlar.DiskID{byte(h + 1), byte(d)})
	for _, g := range c.m().Groups {
		has += one(slices.Contains(g.Disks, n))
		for _, f := range g.Fills {
			from += one(f.From == n)
		}
	}
	return has, from
}

func (c *crew) want(when string, h, d, has, from int) {
	c.t.Helper()
	if gotHas, gotFrom := c.positions(h, d); gotHas != has || gotFrom != from {
		c.t.Fatalf("%s: disk %d of host %d has %d seats and fills %d, want %d and %d", when, d, h, gotHas, gotFrom, has, from)
	}
}

// fill lets hosts report that all positions are filled.
func (c *crew) fill(hosts ...int) {
	var all []health.Filled
	for g := range c.m().Groups {
		for _, f := range c.m().Groups[g].Fills {
			all = append(all, health.Filled{Group: ashlar.GroupID(g), Position: f.Position, Since: f.Since})
		}
	}
	for _, h := range hosts {
		c.beats[h].Moves = &health.Moves{Filled: all}
	}
}

func changed(was, is *topology.Map) (n int) {
	for g := range is.Groups {
		for i, d := range is.Groups[g].Disks {
			n += one(was.Groups[g].Disks[i] != d)
		}
	}
	return n
}

// TestDeadDiskLosesItsPositions follows a disk that fails, comes back, fails again, and comes back
// when it is too late.
func TestDeadDiskLosesItsPositions(t *testing.T) {
	c := newCrew(t)
	before := c.m()
	has, _ := c.positions(0, 0)
	c.fail(0, 0, true)
	c.pass(9 * time.Second)
	c.want("within its grace", 0, 0, has, 0)
	c.pass(4 * time.Second)
	c.want("after it", 0, 0, 0, has)
	if n := changed(before, c.m()); n != has {
		t.Errorf("%d seats moved, the disk had %d", n, has)
	}
	if bad := layout.Check(c.m()); len(bad) > 0 {
		t.Errorf("the zone rule is broken: %v", bad)
	}
	c.s = New(c.cfg, c.m(), c.now) // a new leader continues
	c.pass(compareMax + 4*time.Second)
	c.want("under a new leader", 0, 0, 0, has)

	c.fail(0, 0, false)
	c.pass(time.Second)
	c.want("when it is back", 0, 0, has, 0)
	if n := changed(before, c.m()); n != 0 {
		t.Errorf("%d seats are elsewhere though it is back", n)
	}
	c.fill(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)

	c.fail(0, 0, true)
	c.pass(14 * time.Second)
	c.want("when it is gone again", 0, 0, 0, has)
	c.fill(0, 1, 2, 3, 4)
	c.pass(time.Second)
	if _, from := c.positions(0, 0); from == 0 {
		t.Error("the seats count as filled although one host has not said so")
	}
	c.fill(0, 1, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("when all is filled", 0, 0, 0, 0)
	c.fail(0, 0, false)
	c.pass(time.Second)
	c.want("back too late", 0, 0, 0, 0)
}

// TestDrainedDiskIsCopied empties a disk that lives: its host alone knows when it is done.
func TestDrainedDiskIsCopied(t *testing.T) {
	c := newCrew(t)
	has, _ := c.positions(1, 1)
	_, n := c.m().DiskByID(ashlar.DiskID{2, 1})
	if err := c.s.Drain([]topology.DiskNum{n}, true); err != nil {
		t.Fatal(err)
	}
	c.pass(time.Second)
	c.want("at once", 1, 1, 0, has)
	c.fill(0, 2, 3, 4, 5)
	c.pass(time.Second)
	c.want("others cannot know", 1, 1, 0, has)
	c.fill(1)
	c.pass(time.Second)
	c.want("its host says so", 1, 1, 0, 0)
	if err := c.s.Drain([]topology.DiskNum{99}, true); !ashlar.Is(err, ashlar.NotFound) {
		t.Errorf("draining a disk that is not there: %v", err)
	}
}

// TestSuccessorDies loses the disk that was being filled: the one before is still known.
func TestSuccessorDies(t *testing.T) {
	c := newCrew(t)
	_, n := c.m().DiskByID(ashlar.DiskID{1, 0})
	if err := c.s.Drain([]topology.DiskNum{n}, true); err != nil {
		t.Fatal(err)
	}
	c.pass(time.Second)
	_, from := c.positions(0, 0)
	var to topology.DiskNum
	for _, g := range c.m().Groups {
		for _, f := range g.Fills {
			to = g.Disks[f.Position]
		}
	}
	id := c.m().Disks[to].ID
	c.fail(int(id[0])-1, int(id[1]), true)
	c.pass(14 * time.Second)
	if _, still := c.positions(0, 0); still != from {
		t.Errorf("%d seats are filled from the drained disk, %d were before the successor died", still, from)
	}
	if has, _ := c.positions(int(id[0])-1, int(id[1])); has != 0 {
		t.Errorf("the dead successor has %d seats", has)
	}
}

// TestNothingMovesWithoutReason covers silence of many, disks that share a fault, and
// hosts of the release before.
func TestNothingMovesWithoutReason(t *testing.T) {
	still := func(t *testing.T, c *crew, before *topology.Map) {
		t.Helper()
		if n := changed(before, c.m()); n != 0 {
			t.Errorf("%d seats moved", n)
		}
	}
	t.Run("a zone is cut off", func(t *testing.T) {
		c := newCrew(t)
		before := c.m()
		c.offline[0], c.offline[3] = true, true
		c.pass(10 * time.Minute)
		still(t, c, before)
	})
	t.Run("most disks of a host fail together", func(t *testing.T) {
		c := newCrew(t)
		before := c.m()
		c.fail(2, 0, true)
		c.fail(2, 1, true)
		c.pass(90 * time.Second)
		still(t, c, before)
		c.pass(15 * time.Second)
		c.want("after the grace of a host", 2, 0, 0, first(c.positions(2, 0)))
		if n := changed(before, c.m()); n == 0 {
			t.Error("they never got successors")
		}
	})
	t.Run("a host that has not reported", func(t *testing.T) {
		c := newCrew(t)
		before := c.m()
		c.beats[5].Moves = nil
		c.fail(0, 0, true)
		c.pass(20 * time.Second)
		still(t, c, before)
		c.beats[5].Moves = &health.Moves{}
		c.pass(2 * time.Second)
		if n := changed(before, c.m()); n == 0 {
			t.Error("nothing moved after its report")
		}
	})
}

func first(_, from int) int { return from }

// TestHostThatIsOutLosesItsPositions loses one host of six permanently.
func TestHostThatIsOutLosesItsPositions(t *testing.T) {
	c := newCrew(t)
	c.offline[4] = true
	c.pass(106 * time.Second)
	for d := range 3 {
		if has, from := c.positions(4, d); has != 0 || from == 0 {
			t.Errorf("disk %d of the lost host has %d seats and fills %d", d, has, from)
		}
	}
	c.fill(0, 1, 2, 3, 5)
	c.pass(time.Second)
	if bad := layout.Check(c.m()); len(bad) > 0 {
		t.Errorf("five hosts break the rule of five hosts: %v", bad)
	}
	c.offline[4] = false // back, when nobody waits for it any more
	for range 3 {
		c.pass(12 * time.Second)
		c.fill(0, 1, 2, 3, 4, 5)
	}
	if has, _ := c.positions(4, 0); has == 0 || len(layout.Check(c.m())) > 0 {
		t.Errorf("the groups lie closer than six hosts allow: its first disk has %d seats, %v", has, layout.Check(c.m()))
	}
	for g, group := range c.m().Groups {
		slices.Sort(group.Disks)
		if len(slices.Compact(group.Disks)) != 6 {
			t.Errorf("group %d has a disk twice: %v", g, group.Disks)
		}
	}
}

// TestDiskIsReplaced claims a new disk under the name of a dead one, whose positions have not moved
// yet, and brings the dead one back.
func TestDiskIsReplaced(t *testing.T) {
	c := newCrew(t)
	old := c.beats[0].Disks[0]
	c.fail(0, 0, true)
	c.pass(time.Second)
	fresh := old
	fresh.ID, fresh.Failed = ashlar.DiskID{99}, false
	c.beats[0].Disks = append(c.beats[0].Disks, fresh)
	c.pass(2 * time.Second)
	was, _ := c.m().DiskByID(old.ID)
	if c.m().Host(was.Host) != nil {
		t.Errorf("the dead disk is still one of host %v", was.Host)
	}
	if has, from := c.positions(0, 0); has != 0 || from == 0 {
		t.Errorf("the dead disk has %d seats and fills %d", has, from)
	}
	c.beats[0].Disks = append(c.beats[0].Disks[1:], old)
	c.pass(2 * time.Second)
	back, n := c.m().DiskByID(old.ID)
	if !c.m().Live(n) || back.Name != old.Name+" (replaced)" {
		t.Errorf("back as %+v", back)
	}
}
