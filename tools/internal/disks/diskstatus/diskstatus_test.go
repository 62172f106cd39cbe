package diskstatus

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/tools/internal/cli/exit"
)

// cluster is healthy at first. Each disk has a placement group of its own.
type cluster struct {
	m      *topology.Map
	facts  health.Facts
	status health.Status
}

func newCluster(hosts, disks int) *cluster {
	now := time.Now()
	c := &cluster{m: &topology.Map{}, facts: health.Facts{Now: now, Heard: true, Disks: map[topology.DiskNum]health.DiskFacts{}}}
	for h := range hosts {
		host := topology.Host{ID: ashlar.HostID(h + 1), Name: fmt.Sprint("h", h), Zone: "z", Rack: "r", State: topology.HostUp, Level: topology.Level6}
		c.m.Hosts = append(c.m.Hosts, host)
		for d := range disks {
			n := topology.DiskNum(len(c.m.Disks))
			c.m.Disks = append(c.m.Disks, topology.Disk{Host: host.ID, Name: fmt.Sprintf("h%d/d%02d", h, d), Bytes: 1 << 40, State: topology.DiskUp})
			c.m.Groups = append(c.m.Groups, topology.Group{Disks: []topology.DiskNum{n}})
			c.facts.Disks[n] = health.DiskFacts{
				UsedBytes: 1 << 38, Drive: health.Drive{Serial: fmt.Sprint("S", n), Slot: fmt.Sprint(d)}, Smart: health.DiskSmart{Known: true, Temperature: 31},
				Latency: health.DiskLatency{Read: 8 * time.Millisecond, Write: 120 * time.Microsecond}, Scrub: health.DiskScrub{Last: now.Add(-73 * time.Hour)},
			}
		}
	}
	return c
}

func (c *cluster) report(n topology.DiskNum, change func(*health.DiskFacts)) {
	facts := c.facts.Disks[n]
	change(&facts)
	c.facts.Disks[n] = facts
}

func (c *cluster) hosts() []health.Host { return health.Hosts(c.m, c.facts) }

func (c *cluster) print(t *testing.T, hosts []health.Host, all bool, names ...string) string {
	t.Helper()
	var b strings.Builder
	r, err := newReport(c.status, hosts, names, all)
	if err != nil || r.Render(&b) != nil {
		t.Fatal(err)
	}
	return b.String()
}

// wantInOrder ignores the widths of columns.
func wantInOrder(t *testing.T, text string, parts ...string) {
	t.Helper()
	rest := strings.Join(strings.Fields(text), " ")
	for _, part := range parts {
		var found bool
		if _, rest, found = strings.Cut(rest, part); !found {
			t.Fatalf("%q is missing or out of order:\n%s", part, text)
		}
	}
}

func TestFaultyDisksComeFirst(t *testing.T) {
	c := newCluster(4, 3)
	c.m.Hosts[1].State = topology.HostDown
	c.m.Disks[11].State, c.m.Disks[1].ScrubPausedUntil = topology.DiskOut, time.Now().Add(time.Hour)
	c.m.Groups[11] = topology.Group{Disks: []topology.DiskNum{0}, Fills: []topology.Fill{{From: 11}}}
	c.status.Moves = &health.Progress{Rebuilding: []string{"h3/d02"}, BytesDone: 2, BytesLeft: 3}
	c.facts.Moves.Listed.Count(c.m, 11, 0, 1, health.Work{Bytes: 3})
	c.report(11, func(f *health.DiskFacts) {
		f.Reason, f.Errors = "dead\n\x1b[2J", health.DiskErrors{Read: 1, Write: 2, Checksum: 3}
	})
	c.report(10, func(f *health.DiskFacts) { f.Smart.Concern, f.Smart.Failing = "worn", true })
	c.report(9, func(f *health.DiskFacts) { f.Condition.State = diskstate.BadSectors })
	c.report(2, func(f *health.DiskFacts) { f.Scrub.Hurried, f.Scrub.Percent = true, 7 })
	wantInOrder(t, c.print(t, c.hosts(), false),
		"12 disks: 1 failed, 1 smart-warning, 1 bad-sectors, 3 host-down, 6 healthy",
		"h3/d02 failed z/r bay 2 S11 1.0 TiB – 1 2 3 – ok 31°C – rebuilding, 3 B left", "h3/d01 smart-warning", "failing 31°C", "h3/d00 bad-sectors",
		"h1/d00 host-down z/r bay 0 S3 1.0 TiB – – – – – – – – h1/d01",
		"h0/d00 healthy z/r bay 0 S0 1.0 TiB 25% 0 0 0 8.0/0.12/– ok 31°C 3 days ago receiving, 3 B left", "3 days ago, paused", "running 7%",
		`h3/d02: dead\n\x1b[2J`, "h3/d01: worn")
	wantInOrder(t, c.print(t, c.hosts(), false, "h0", "h3/d02"), "4 disks: 1 failed, 3 healthy")
	if _, err := newReport(c.status, c.hosts(), []string{"h0", "h0/d09"}, false); exit.Code(err) != exit.Usage {
		t.Errorf("an unknown disk gives %v", err)
	}
}

func TestEachDiskHasItsOwnProgress(t *testing.T) {
	c := newCluster(1, 4)
	c.m.Disks[0].State = topology.DiskOut
	c.m.Groups[0] = topology.Group{Disks: []topology.DiskNum{1}, Fills: []topology.Fill{{From: 0}}}
	c.m.Groups[2] = topology.Group{Disks: []topology.DiskNum{3}, Fills: []topology.Fill{{From: 2}}}
	c.status.Moves = &health.Progress{Rebuilding: []string{"h0/d00"}, Moving: []string{"h0/d02"}}
	check := func(move string) {
		t.Helper()
		wantInOrder(t, c.print(t, c.hosts(), false), "rebuilding, 5 B left", "receiving, 5 B left", "moving, "+move, "receiving, "+move)
	}
	c.facts.Moves.Listed.Count(c.m, 0, 0, 1, health.Work{Bytes: 5})
	check("256.0 GiB left") // an estimate, until its host has counted
	c.facts.Moves.Listed.Count(c.m, 2, 0, 1, health.Work{Bytes: 7})
	check("7 B left")
	c.m.Settings.MovesPaused = true
	check("paused")
}

func TestWhatIsNotReportedIsUnknown(t *testing.T) {
	c := newCluster(1, 1)
	wantInOrder(t, c.print(t, health.Hosts(c.m, health.Facts{}), false), "1 disk: 1 unknown", "TiB – – – – – – – –")
}

func TestALargeClusterFitsAScreen(t *testing.T) {
	c := newCluster(375, 20)
	check := func(parts ...string) {
		t.Helper()
		text := c.print(t, c.hosts(), false)
		wantInOrder(t, text, parts...)
		if strings.Count(text, "\n") > rowsMax {
			t.Errorf("this is too long:\n%s", text)
		}
	}
	check("375 hosts 25% 0 0 0 7500 disks: 7500 healthy")
	c.m.Disks[7499].State = topology.DiskOut
	for i := range 125 {
		c.m.Hosts[i].State = topology.HostDown
	}
	for n := topology.DiskNum(2500); n < 5000; n++ {
		c.report(n, func(f *health.DiskFacts) { f.Condition = diskstate.Condition{State: diskstate.Slow, Why: "slow"} })
	}
	check("7500 disks: 1 failed, 2500 slow, 2500 host-down, 2499 healthy", "h374/d19 failed", "--all")
	if rows := strings.Count(c.print(t, c.hosts(), true), " bay "); rows != 7500 {
		t.Errorf("--all has %d rows", rows)
	}
	if reply, err := json.Marshal(c.hosts()); err != nil || len(reply) > wire.MessageBytesMax/4 {
		t.Errorf("the leader's response has %d bytes: %v", len(reply), err)
	}
}

func TestScrubSaysWhichDisksObey(t *testing.T) {
	m := newCluster(3, 2).m
	m.Hosts[1].State = topology.HostDown
	for names, want := range map[string]string{
		"":          "Offline disks follow when they return: h1/d00, h1/d01.",
		"h0 h0/d01": "of 2 disks", "h0/d01": "of h0/d01", "h9": "no host", "h0/d09": "no disk",
	} {
		var b strings.Builder
		s := Scrub{Start: true}
		_, err := s.choose(m, strings.Fields(names))
		if err == nil {
			err = s.Render(&b)
		}
		wantInOrder(t, fmt.Sprint(&b, err), want)
	}
}
