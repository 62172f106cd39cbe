package state

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// newServers returns a crew with 4+2 whose hosts each have a zone.
func newServers(t *testing.T, hosts, disks int) *crew {
	c := &crew{t: t, now: time.Unix(2e9, 0), offline: map[int]bool{}, cfg: Config{
		Cluster: ashlar.ClusterID{1}, Shards: 1, ExpectHosts: hosts, ExpectDisks: hosts * disks,
		Settings: topology.Settings{
			Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}, GroupBits: 3, DownAfter: 3 * time.Second, OutAfter: 20 * time.Second,
		},
	}}
	c.s = New(c.cfg, nil, c.now)
	for h := range hosts {
		name := string(rune('a' + h))
		c.beats = append(c.beats, Heartbeat{Name: name, Zone: name, Boot: ashlar.BootID{byte(h + 1)}, Full: true, Moves: &health.Moves{}})
		c.beats[h].Service.Level = topology.CurrentLevel()
		for d := range disks {
			c.plug(h, d, fmt.Sprint(name, d))
		}
	}
	c.pass(time.Second)
	return c
}

func (c *crew) plug(h, d int, name string) {
	c.beats[h].Disks = append(c.beats[h].Disks, Disk{ID: ashlar.DiskID{byte(h + 1), byte(d)}, Name: name, Bytes: 1 << 40, Sequence: 1,
		Drive: health.Drive{Serial: fmt.Sprintf("S%d-%d", h, d), Slot: fmt.Sprint(d)}, Displaced: health.Displaced{Known: true}})
}

// become puts a disk into a state as its daemon would. A faulty disk that works is failing.
func (d *Disk) become(state diskstate.State) {
	d.Failed = state >= diskstate.Hanging
	d.Condition = diskstate.Condition{State: state, Failing: state != diskstate.Healthy && !d.Failed, Readable: state == diskstate.ReadOnly || state == diskstate.Overwritten}
}

// finish lets the hosts complete all moves and rebuilds that begin within a time.
func (c *crew) finish(d time.Duration) {
	for range d / time.Second {
		for h := range c.beats {
			c.fill(h)
			c.beats[h].Seen = c.m().Epoch
		}
		c.pass(time.Second)
	}
}

func (c *crew) evaluate() health.Status { return health.Judge(c.m(), c.s.Facts()) }

// says checks the printed status. A part that begins with "-" must not be in it.
func (c *crew) says(parts ...string) {
	c.t.Helper()
	var b strings.Builder
	c.must(c.evaluate().Render(&b))
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "-"); strings.Contains(b.String(), text) == absent {
			c.t.Fatalf("want %q:\n%s", part, &b)
		}
	}
}

func TestAFailingDiskIsEmptiedOnlyIfOthersCanTakeOver(t *testing.T) {
	for name, test := range map[string]struct {
		hosts, disks int
		percent      uint64
		other        diskstate.State
		want         string
	}{
		"a seventh disk":             {1, 7, 10, 0, "safe to pull"},
		"a third disk of its host":   {3, 3, 10, 0, "safe to pull"},
		"six disks":                  {1, 6, 10, 0, "too few healthy disks"},
		"nearly full afterwards":     {1, 7, 72, 0, "too few healthy disks"},
		"the target is failing":      {1, 7, 10, diskstate.Slow, "too few healthy disks"},
		"a rebuild has no target":    {1, 6, 10, diskstate.Failed, "must be rebuilt first"},
		"its host has too few disks": {3, 3, 10, diskstate.Failed, "would survive fewer failures"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newServers(t, test.hosts, test.disks)
			c.useAll(1 << 40 / 100 * test.percent)
			c.beats[0].Disks[0].become(diskstate.BadSectors)
			c.beats[0].Disks[1].become(test.other)
			c.finish(time.Minute)
			c.says(test.want, "ashlar disk replace a")
			if has, _ := c.positions(0, 0); (has == 0) != (test.want == "safe to pull") {
				t.Errorf("it has %d positions", has)
			}
		})
	}
}

func TestEachFaultOfAWorkingDiskHasItsCode(t *testing.T) {
	for state, line := range map[diskstate.State]string{
		diskstate.BadSectors: "· DISK_BAD_SECTORS", diskstate.Corrupting: "· DISK_CORRUPTING",
		diskstate.Slow: "! DISK_SLOW", diskstate.Flapping: "! DISK_FLAPPING", diskstate.Overwritten: "! DISK_OVERWRITTEN",
	} {
		c := newServers(t, 1, 7)
		d := &c.beats[0].Disks[0]
		d.Condition, d.Errors = diskstate.Condition{State: state, Why: "why"}, health.DiskErrors{Read: 2}
		c.pass(time.Minute)
		c.says("HEALTHY ", line+"  a0 (serial S0-0, drive bay 0): why (2 read errors).")
		listed, warns := health.Hosts(c.m(), c.s.Facts())[0].Disks[0], line[0] == '!'
		if listed.State != state.String() || listed.Errors != d.Errors || (listed.Severity() == health.Warning) != warns || c.evaluate().NeedsOperator() != warns {
			t.Errorf("%v: %+v", state, listed)
		}
	}
}

func TestAnErasedDiskHasARemedy(t *testing.T) {
	for readable, command := range map[bool]string{true: "ashlar disk clear a0", false: "ashlar disk replace a0"} {
		c := newServers(t, 1, 7)
		c.beats[0].Disks[0].become(diskstate.Overwritten)
		c.beats[0].Disks[0].Condition.Readable = readable
		c.pass(time.Second)
		c.says("what else writes to the device", command)
	}
}

func TestAnOperatorOverrulesTheAutomaticDrain(t *testing.T) {
	c := newServers(t, 1, 7)
	has, _ := c.positions(0, 0)
	c.beats[0].Disks[0].become(diskstate.Corrupting)
	c.pass(time.Minute)
	c.says("HEALTHY, repairing", "! DISK_CORRUPTING", "Next:  wait")
	c.drain(0, 0, false)
	c.s = New(c.cfg, c.m(), c.now)
	c.finish(time.Minute)
	c.want("cancelled", 0, 0, has, 0)
	c.must(c.s.ClearDisk(c.now, 0))
	first := c.m().Disks[0].Cleared
	c.pass(time.Minute)
	c.want("failing again after it was cleared", 0, 0, 0, has)

	c.must(c.s.ClearDisk(c.now.Add(-time.Hour), 0))
	c.pass(3 * time.Second) // until the daemon has the map
	c.beats[0].Disks[0].become(diskstate.Healthy)
	c.finish(time.Minute)
	c.want("cleared", 0, 0, has, 0)
	if d := c.m().Disks[0]; !d.Cleared.After(first) || c.evaluate().NeedsOperator() {
		t.Errorf("%+v, %+v", d, c.evaluate().Codes)
	}
	c.drain(0, 0, true)
	c.must(c.s.ClearDisk(c.now, 0))
	c.want("the operator's own drain", 0, 0, 0, has)
}

func TestAClearNamesTheReportedFaults(t *testing.T) {
	c := newServers(t, 1, 6)
	c.beats[0].Disks[0].FaultStamps = "seen"
	c.s = New(c.cfg, c.m(), c.now)
	if err := c.s.ClearDisk(c.now, 0); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("a leader without a report: %v", err)
	}
	c.pass(time.Second)
	c.must(c.s.ClearDisk(c.now, 0))
	c.beats[0].Disks[0].FaultStamps = "later"
	c.pass(time.Second)
	if got := c.m().Disks[0].ClearedStamps; got != "seen" {
		t.Errorf("the map clears %q", got)
	}
	c.beats[0].Disks = c.beats[0].Disks[1:]
	c.pass(time.Second)
	c.must(c.s.ClearDisk(c.now, 0))
	c.pass(time.Second)
	if d := c.m().Disks[0]; d.State == topology.DiskUp || d.ClearedStamps != "later" {
		t.Errorf("a missing disk is %v, and the map clears %q", d.State, d.ClearedStamps)
	}
}

func TestAReplacedDiskStaysASource(t *testing.T) {
	for state, status := range map[diskstate.State]string{diskstate.BadSectors: "HEALTHY, repairing", diskstate.ReadOnly: "DEGRADED"} {
		c := newServers(t, 1, 6)
		c.beats[0].Disks[0].become(state)
		c.pass(time.Minute)
		c.says("Next:  install a new drive beside it, then on a: ashlar disk replace a0")
		c.plug(0, 6, "a0")
		c.pass(time.Minute)
		c.want("while it is copied", 0, 0, 0, len(c.m().Groups))
		c.says(status, "a0 (replaced)", "serves reads", "-safe to pull")
		c.finish(5 * time.Second)
		c.says("HEALTHY ", "safe to pull", "Next:  pull the old drive")
		c.beats[0].Disks[0].become(diskstate.Failed)
		c.pass(time.Second)
		c.says("· 6 disks", "-DISK_")
	}
}

func TestAMissingDiskIsNamedUntilItIsDismissed(t *testing.T) {
	for _, before := range []string{"healthy", "failing", "drained"} {
		c := newServers(t, 1, 7)
		if before == "failing" {
			c.beats[0].Disks[0].become(diskstate.Flapping)
		}
		if before == "drained" {
			c.drain(0, 0, true)
		}
		c.pass(time.Minute)
		c.beats[0].Disks = c.beats[0].Disks[1:]
		c.pass(10 * time.Second)
		if before == "healthy" {
			c.must(c.s.ClearDisk(c.now, 0)) // too early
		}
		c.says("DEGRADED", "DISK_FAILED  a0 (serial")
		c.finish(5 * time.Second)
		c.s = New(c.cfg, c.m(), c.now)
		c.pass(time.Second)
		if before != "drained" {
			c.says("6 of 7 disks", "DISK_REPLACE  a0 (serial S0-0, host a, drive bay 0)", "ashlar disk clear a0")
			c.must(c.s.ClearDisk(c.now, 0))
			c.pass(time.Second)
		}
		c.says("HEALTHY ", "· 6 disks", "-DISK_")
	}
}

func TestReadOnlyDisksKeepDataReadable(t *testing.T) {
	c := newServers(t, 1, 6)
	for d, want := range []int{1, 0, 0, 0, 0, 0} {
		c.beats[0].Disks[d].become(diskstate.ReadOnly)
		c.pass(time.Minute)
		c.says("-UNAVAILABLE", "-cannot be read", "-Next:  wait")
		if got := c.evaluate().Reads.Disks; got != want {
			t.Errorf("with %d read-only disks it survives %d", d+1, got)
		}
	}
	for _, ruined := range []diskstate.State{diskstate.Overwritten, diskstate.Failed} {
		for d := range 3 {
			c.beats[0].Disks[d].Condition.State = ruined
		}
		c.pass(tick)
		c.says("UNAVAILABLE", "may still be readable: do not pull it")
	}
}

func TestADiskThatProvesMostlyLostCausesADataCheck(t *testing.T) {
	c := newServers(t, 1, 6)
	c.beats[0].Disks[0].become(diskstate.ReadOnly)
	c.pass(time.Minute)
	for _, state := range []diskstate.State{diskstate.Failed, diskstate.ReadOnly, diskstate.Overwritten} {
		before := c.m().Epoch
		c.beats[0].Disks[0].Condition.State = state
		c.pass(time.Second)
		if c.s.check.after <= before || !c.m().Readable(0) || c.m().Reliable(0) != (state == diskstate.ReadOnly) {
			t.Errorf("%v after epoch %d: a check from epoch %d, %+v", state, before, c.s.check.after, c.m().Disks[0])
		}
	}
}

func TestOnlyRoutineRepairsAreHealthy(t *testing.T) {
	c := newServers(t, 1, 6)
	repair := func(d time.Duration, want string) {
		t.Helper()
		c.beats[0].RepairPieces, c.beats[0].RepairSurvives = 1, &health.Survival{Disks: 1}
		c.pass(d)
		c.says(want)
		c.beats[0].RepairPieces, c.beats[0].RepairSurvives = 0, nil
		c.pass(tick)
	}
	for range 10 {
		repair(routineRepairMax/4, "HEALTHY, repairing")
	}
	repair(routineRepairMax+time.Second, "DEGRADED")
	c.beats[0].Disks[0].Errors.Checksum++
	repair(tick, "DEGRADED")
}

// Disks fail in every way, heal, and are replaced and cleared, during moves and between them.
func TestFaultyDisksAgainstAModel(t *testing.T) {
	for seed := range uint64(72) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			seed, inPortions := seed%48, seed >= 48
			rng := rand.New(rand.NewPCG(seed, 0))
			shape := [][2]int{{1, 6}, {1, 7}, {1, 8}, {3, 3}}[seed%4]
			c := newServers(t, shape[0], shape[1])
			if inPortions {
				c.setPortionWork(1)
			}
			rebuilt := map[ashlar.DiskID]bool{}
			for step := range 12 {
				c.disturbDisk(rng, 10+step)
				c.pass(time.Second)
				c.checkDisks(rebuilt)
				c.pass(time.Duration(rng.IntN(25)) * time.Second)
				c.checkDisks(rebuilt)
				if rng.IntN(3) == 0 {
					c.finish(45 * time.Second)
					c.checkDisks(rebuilt)
					c.checkRebuilt()
				}
			}
		})
	}
}

func (c *crew) disturbDisk(rng *rand.Rand, nextDisk int) {
	h := rng.IntN(len(c.beats))
	i := rng.IntN(len(c.beats[h].Disks))
	d := &c.beats[h].Disks[i]
	known, n := c.m().DiskByID(d.ID)
	switch event := rng.IntN(10); {
	case event == 0:
		c.s = New(c.cfg, c.m(), c.now)
	case event == 1:
		c.beats[h].Disks = slices.Delete(c.beats[h].Disks, i, i+1)
	case d.Condition.State == diskstate.Healthy || event < 4:
		d.become(diskstate.State(1 + rng.IntN(int(diskstate.Failed))))
	case event < 6 || known.Replaced():
		c.must(c.s.ClearDisk(c.now, n))
		d.become(diskstate.Healthy)
	default:
		c.plug(h, nextDisk, d.Name)
	}
}

// checkDisks compares the map and the status with the hosts' reports. Rebuilt has the failed disks whose
// rebuild was reported as complete.
func (c *crew) checkDisks(rebuilt map[ashlar.DiskID]bool) {
	c.t.Helper()
	m, st, counted := c.m(), c.evaluate(), health.Counted(c.m(), c.s.Facts())
	working, emptied := 0, m.Emptied()
	for i, d := range m.Disks {
		r := Disk{Failed: true, Condition: diskstate.Condition{State: diskstate.Missing}}
		for _, reported := range c.beats[d.ID[0]-1].Disks {
			if reported.ID == d.ID {
				r = reported
			}
		}
		working += one(!r.Failed && !(d.Replaced() && emptied[topology.DiskNum(i)]))
		code := ""
		for _, raised := range st.Codes {
			if strings.Contains(raised.Summary, "(serial "+d.Serial+",") {
				code = raised.Code
			}
		}
		faulty := r.Condition.State != diskstate.Healthy
		switch {
		case m.Readable(topology.DiskNum(i)) != (!r.Failed || r.Condition.Readable),
			m.Reliable(topology.DiskNum(i)) != (!r.Failed || r.Condition.State == diskstate.ReadOnly):
			c.t.Fatalf("%+v is %+v in the map", r, d)
		case !d.Replaced() && (faulty != (code != "") || !counted[i] || faulty && !st.NeedsOperator()):
			c.t.Fatalf("%s is %v: %+v", d.Name, r.Condition.State, st.Codes)
		case rebuilt[d.ID] && code == health.DiskFailed:
			c.t.Fatalf("%s was rebuilt: %+v", d.Name, st.Codes)
		}
		rebuilt[d.ID] = r.Failed && code != health.DiskFailed
	}
	if working >= m.Settings.Large.Quorum() {
		c.says("-WRITES_REFUSED")
	}
	if c.code(health.GroupsNoDisk) != "" {
		c.says("-Next:  wait")
	}
	if st.Worst.Missing > 0 {
		c.says("-HEALTHY")
	}
}

// checkRebuilt requires all the redundancy that the working disks allow, be they failing or not. A replaced
// one that is safe to pull must stay so.
func (c *crew) checkRebuilt() {
	c.t.Helper()
	working, emptied := 0, c.m().Emptied()
	for i, d := range c.m().Disks {
		n := topology.DiskNum(i)
		working += one(c.m().Live(n) && !(d.Replaced() && emptied[n]))
	}
	for g, group := range c.m().Groups {
		live := slices.DeleteFunc(slices.Clone(group.Disks), func(n topology.DiskNum) bool { return !c.m().Live(n) })
		if len(live) < min(working, len(group.Disks)) {
			c.t.Fatalf("%d disks work, and group %d has %v: %+v", working, g, live, c.evaluate().Codes)
		}
	}
}

func TestTheFirstOfTwoReplacementsIsFilled(t *testing.T) {
	for _, state := range []diskstate.State{diskstate.Failed, diskstate.ReadOnly, diskstate.Slow} {
		c := newServers(t, 1, 6)
		c.beats[0].Disks[0].become(state)
		c.beats[0].Disks[1].become(diskstate.Failed)
		c.pass(time.Minute)
		for d := range 2 {
			c.plug(0, 6+d, fmt.Sprint("a", d))
			c.finish(time.Minute)
			c.want(state.String(), 0, 6+d, len(c.m().Groups), 0)
			c.says("-WRITES_REFUSED")
		}
		c.says("HEALTHY ")
	}
}

func TestARebuildReclaimsAnEmptiedDisk(t *testing.T) {
	for _, shape := range []struct{ hosts, disks, portionWork int }{{1, 7, 0}, {3, 3, 0}, {1, 7, 1}, {3, 3, 1}} {
		c := newServers(t, shape.hosts, shape.disks)
		c.setPortionWork(shape.portionWork)
		before := c.evaluate().Reads
		c.beats[0].Disks[0].become(diskstate.Slow)
		c.finish(time.Minute)
		c.want("emptied", 0, 0, 0, 0)
		c.beats[0].Disks[1].become(diskstate.Failed)
		c.finish(time.Minute)
		if after := c.evaluate().Reads; after != before {
			t.Errorf("%v: it survives %+v, and %+v before", shape, after, before)
		}
	}
}

func TestARebuildLeavesAReplacedDiskThatIsSafeToPull(t *testing.T) {
	c := newServers(t, 1, 6)
	c.beats[0].Disks[0].become(diskstate.BadSectors)
	c.pass(time.Minute)
	c.plug(0, 6, "a0")
	c.finish(time.Minute)
	c.says("safe to pull")
	c.beats[0].Disks[1].become(diskstate.Failed)
	c.finish(5 * time.Minute)
	if !c.m().Emptied()[0] {
		t.Error("the replaced disk has positions again")
	}
}

func TestOnlyAnOperatorTakesBackAReplacedDiskForWrites(t *testing.T) {
	c := newServers(t, 1, 6)
	c.beats[0].Disks[0].become(diskstate.BadSectors)
	c.plug(0, 6, "a0")
	c.finish(time.Minute)
	c.says("safe to pull")
	c.beats[0].Disks[1].become(diskstate.Failed)
	c.beats[0].Disks[2].become(diskstate.Failed)
	c.finish(time.Minute)
	if !c.m().Emptied()[0] {
		t.Fatal("the replaced disk accepts pieces again")
	}
	c.says("WRITES_REFUSED", "--cancel")
	c.drain(0, 0, false)
	c.finish(time.Minute)
	c.says("-WRITES_REFUSED")
}

func TestADiskThatReturnsDuringItsReplacementIsReplaced(t *testing.T) {
	c := newServers(t, 1, 6)
	c.beats[0].Disks[0].Errors.Outages = 1
	c.plug(0, 6, "a0")
	c.finish(time.Minute)
	c.says("a0 (replaced)", "safe to pull")
}

func TestADiskThatReturnsAfterItsSuccessorJoinedIsReplaced(t *testing.T) {
	for _, after := range []time.Duration{tick, time.Minute} {
		c := newServers(t, 1, 6)
		c.beats[0].Disks[0].become(diskstate.Failed)
		c.plug(0, 6, "a0")
		c.pass(after)
		c.beats[0].Disks[0].become(diskstate.Healthy)
		c.pass(time.Second)
		c.finish(time.Minute)
		c.says("a0 (replaced)", "safe to pull")
	}
}

func TestADrainCompletesTheReplacementOfAHealthyDisk(t *testing.T) {
	c := newServers(t, 1, 6)
	c.plug(0, 6, "a0")
	c.finish(time.Minute)
	c.says("! DISK_UNUSED", "ashlar disk drain a0")
	c.drain(0, 0, true)
	c.finish(time.Minute)
	c.says("a0 (replaced)", "safe to pull", "-DISK_UNUSED")
}

func TestAPlanForADiskThatHasBecomeFaultyIsStale(t *testing.T) {
	c := newServers(t, 1, 6)
	c.plug(0, 6, "a6")
	changes := []layout.Change{{From: c.m().Groups[0].Disks[0], To: 6}}
	c.beats[0].Disks[6].become(diskstate.Slow)
	c.pass(time.Second)
	c.says("DISK_SLOW", "-DISK_UNUSED")
	if err := c.s.Give(c.m(), changes); !ashlar.Is(err, ashlar.Stale) {
		t.Errorf("the plan was applied: %v", err)
	}
	c.beats[0].Disks[6].become(diskstate.Healthy)
	c.pass(time.Second)
	c.says("DISK_UNUSED")
	c.must(c.s.Give(c.m(), changes))
}
