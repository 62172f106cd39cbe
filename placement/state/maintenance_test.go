package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func (c *crew) wantStates(when string, want topology.HostState, names ...string) {
	c.t.Helper()
	for _, name := range names {
		if got := c.s.hostNamed(name).State; got != want {
			c.t.Fatalf("%s: %s is %v, want %v", when, name, got, want)
		}
	}
}

func (c *crew) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *crew) code(code string) string {
	f := c.s.Facts()
	f.Now = c.now
	for _, raised := range health.Judge(c.m(), f).Codes {
		if raised.Code == code {
			return raised.Summary
		}
	}
	return ""
}

func TestMaintenanceHoldsOffTheRebuild(t *testing.T) {
	c := newCrew(t)
	before := c.m()
	c.must(c.s.Maintain(c.now, []string{"a", "b", "d"}, 5*time.Minute))
	c.offline[0], c.offline[3] = true, true // an entire zone
	c.fail(1, 0, true)
	c.pass(2 * time.Minute)
	c.s = New(c.cfg, c.m(), c.now)
	c.pass(2*time.Minute + 50*time.Second)
	c.wantStates("during the maintenance", topology.HostDown, "a", "d")
	if n := changed(before, c.m()); n != 0 || c.code(health.PartitionSuspected) != "" || !strings.HasPrefix(c.code(health.HostMaintenance), "a, b, d: ") {
		t.Errorf("%d positions moved; %q; %q", n, c.code(health.PartitionSuspected), c.code(health.HostMaintenance))
	}
	c.pass(15 * time.Second)
	c.wantStates("after it", topology.HostOut, "a", "d")
	if has, _ := c.positions(1, 0); has != 0 || !c.m().Filling() {
		t.Errorf("the failed disk has %d positions, and data moves: %t", has, c.m().Filling())
	}
	if err := c.s.Maintain(c.now, []string{"a"}, time.Hour); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("maintenance of a host that is out: %v", err)
	}
	if err := c.s.Maintain(c.now, []string{"b", "nobody"}, time.Hour); !ashlar.Is(err, ashlar.Invalid) || !c.s.hostNamed("b").Maintenance.IsZero() {
		t.Errorf("maintenance of an unknown host: %v", err)
	}
}

func TestEndingAMaintenanceStartsTheRebuild(t *testing.T) {
	c := newCrew(t)
	c.must(c.s.Maintain(c.now, []string{"a"}, time.Hour))
	c.offline[0] = true
	c.pass(2 * time.Minute)
	c.must(c.s.Maintain(c.now, []string{"a"}, 0))
	c.pass(time.Second)
	c.wantStates("afterwards", topology.HostOut, "a")
}

func TestOutAfterCanBeChanged(t *testing.T) {
	c := newCrew(t)
	if err := c.s.SetOutAfter(time.Second); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("less than down-after: %v", err)
	}
	c.must(c.s.SetOutAfter(10 * time.Second))
	c.offline[0] = true
	c.pass(15 * time.Second)
	c.wantStates("after 15 s", topology.HostOut, "a")
}

func TestDeclaringAZoneLost(t *testing.T) {
	c := newCrew(t)
	c.offline[0], c.offline[3] = true, true
	c.pass(4 * time.Second)
	down := c.code(health.ZoneDown)
	c.pass(3 * time.Minute)
	c.wantStates("while a partition is suspected", topology.HostDown, "a", "d")
	if err := c.s.DeclareLost(c.now, []string{"a", "b"}); !ashlar.Is(err, ashlar.Denied) {
		t.Errorf("a host that is up: %v", err)
	}
	c.wantStates("after a rejected command", topology.HostDown, "a")
	c.must(c.s.DeclareLost(c.now, []string{"a", "d"}))
	c.pass(time.Second)
	if has, from := c.positions(0, 0); has != 0 || from == 0 {
		t.Errorf("a disk of the zone has %d positions, and %d are rebuilt", has, from)
	}
	if now := c.code(health.ZoneDown); now != down || down == "" {
		t.Errorf("the time changed when the hosts were marked out: %q, then %q", down, now)
	}
}

func TestReplicaOfALostHostIsReplacedDuringAPartition(t *testing.T) {
	c := newCrew(t)
	sh := c.m().Shards[0]
	report := ShardReport{Index: 1, Leader: sh.Replicas[0].ID}
	var others []int
	for h := range c.beats {
		if !holds(&sh, ashlar.HostID(h+1)) {
			others = append(others, h)
		}
	}
	for _, r := range sh.Replicas {
		report.Voters = append(report.Voters, r.ID)
	}
	c.beats[sh.Replicas[0].Host-1].Shards = []ShardReport{report}
	lost := sh.Replicas[2]
	c.offline[int(lost.Host)-1], c.offline[others[0]], c.offline[others[1]] = true, true, true
	c.pass(5 * time.Second)
	c.must(c.s.DeclareLost(c.now, []string{c.m().Host(lost.Host).Name}))
	c.pass(time.Second)
	if slices.Contains(c.m().Shards[0].Replicas, lost) || c.code(health.PartitionSuspected) == "" {
		t.Errorf("replicas %v; %q", c.m().Shards[0].Replicas, c.code(health.PartitionSuspected))
	}
}

func TestDrainedHostsAreNoPartition(t *testing.T) {
	c := newCrew(t)
	c.offline[0], c.offline[3] = true, true
	c.pass(5 * time.Second)
	for d := range 3 {
		c.drain(0, d, true)
		c.drain(3, d, true)
	}
	c.pass(102 * time.Second)
	c.wantStates("drained and down", topology.HostOut, "a", "d")
}

func TestADiskThatIsIndexingGetsAnHour(t *testing.T) {
	c := newCheckingCrew(t)
	c.fail(0, 0, true)
	c.beats[0].Disks[0].Indexing = true
	for _, want := range []topology.DiskState{topology.DiskFailed, topology.DiskOut} {
		c.pass(indexingMax * 2 / 3)
		if d, _ := c.m().DiskByID(c.beats[0].Disks[0].ID); d.State != want {
			t.Fatalf("the disk is %v, want %v", d.State, want)
		}
	}
}
