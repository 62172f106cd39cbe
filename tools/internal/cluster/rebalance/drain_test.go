package rebalance

import (
	"slices"
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/plan"
	"ashlar/placement/topology"
)

func twoRacks() *topology.Map {
	m := &topology.Map{}
	for i, name := range []string{"a1", "a2", "b1"} {
		id := ashlar.HostID(i + 1)
		m.Hosts = append(m.Hosts, topology.Host{ID: id, Name: name, Zone: name[:1], Rack: "r1"})
		m.Disks = append(m.Disks, topology.Disk{Host: id, Name: name + "/d01"}, topology.Disk{Host: id, Name: name + "/d02"})
	}
	m.Disks[1].Host = 3 // it was put into another host, with its name
	m.Shards = []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}, {ID: 2, Host: 2}, {ID: 3, Host: 3}}}}
	return m
}

func TestNamesOfDisks(t *testing.T) {
	m := twoRacks()
	for _, c := range []struct {
		find func(*topology.Map, string) ([]topology.DiskNum, error)
		name string
		want []topology.DiskNum
		says string
	}{
		{DiskNamed, "a1/d02", []topology.DiskNum{1}, ""},
		{DiskNamed, "a1/d07", nil, "a1/d01, a1/d02"},
		{DiskNamed, "x", nil, "a1/d01, a1/d02, a2/d01"},
		{HostDisks, "b1", []topology.DiskNum{1, 4, 5}, ""},
		{HostDisks, "a1/d02", nil, "a1, a2, b1"},
		{RackDisks, "a/r1", []topology.DiskNum{0, 2, 3}, ""},
		{RackDisks, "r1", nil, "a/r1, b/r1"},
	} {
		got, err := c.find(m, c.name)
		if !slices.Equal(got, c.want) || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v, %v; want %v, %q", c.name, got, err, c.want, c.says)
		}
	}
}

func TestMetadataStaysOnHosts(t *testing.T) {
	m := twoRacks()
	if s := metadataText(m, []topology.DiskNum{4}); !strings.Contains(s, "1 replica.") {
		t.Errorf("one host: %q", s)
	}
	if s := metadataText(m, []topology.DiskNum{0, 2}); !strings.Contains(s, "one by one") {
		t.Errorf("two hosts with most replicas of a shard: %q", s)
	}
	m.Shards[0].Replicas = m.Shards[0].Replicas[1:]
	if s := metadataText(m, []topology.DiskNum{4}); !strings.Contains(s, "Do not switch it off") {
		t.Errorf("one of two replicas: %q", s)
	}
}

func TestRejectedDrainSaysWhy(t *testing.T) {
	d := Drained{Name: "b1", Drain: plan.Drain{Less: true}}
	if s := d.rejection().Error(); !strings.Contains(s, "--accept-less-redundancy") {
		t.Error(s)
	}
	d.Refused = "they are full"
	if s := d.rejection().Error(); !strings.Contains(s, "they are full") || strings.Contains(s, "--accept") {
		t.Error(s)
	}
	d.Drain = plan.Drain{
		Cost: plan.Cost{Seats: 1, Bytes: 1 << 30, Least: 1 << 30, BudgetBytes: 1 << 26, Seconds: 32}, Fullest: "b2/d01", FullestPercent: 71,
		UsableBytes: plan.Usable{Now: 2 << 40, After: 1 << 40}, Survives: plan.Change{Now: health.Survival{Disks: 2}, After: health.Survival{Disks: 2}},
	}
	const want = `  usable     2.0 TiB, then 1.0 TiB
  survives   2 disks | 0 hosts | 0 zones
  moves      1.0 GiB (the least possible is 1.0 GiB), of that 0 B between zones (0 B)
  time       about 32 s at 64.0 MiB/s on a host, longer while clients are busy
  fullest    b2/d01 will be 71 % full
`
	if got := picture(d.Drain); got != want {
		t.Errorf("printed\n%s\nwant\n%s", got, want)
	}
}

func TestSafeToPullNeedsEveryDiskListedAsSafe(t *testing.T) {
	m := plan.Moves{Drained: []plan.Rest{{Num: 1, Safe: true}, {Num: 2, Fills: 3}}}
	if rest, err := notEmpty(m, []topology.DiskNum{1}); len(rest) != 0 || err != nil {
		t.Errorf("an empty disk: %v, %v", rest, err)
	}
	if rest, err := notEmpty(m, []topology.DiskNum{1, 2}); len(rest) != 1 || err != nil {
		t.Errorf("one of two is empty: %v, %v", rest, err)
	}
	if _, err := notEmpty(m, []topology.DiskNum{1, 3}); err != errNotDraining {
		t.Errorf("the drain of one disk was cancelled: %v", err)
	}
	grown := func() ([]topology.DiskNum, error) { return []topology.DiskNum{1, 4}, nil }
	if err := sameDisks([]topology.DiskNum{1}, grown); err != errNotDraining {
		t.Errorf("the host got another disk meanwhile: %v", err)
	}
}

func TestADrainedDiskIsNotCalledByItsSuccessorsName(t *testing.T) {
	d := Drained{Name: "b1/d02"}
	if text := d.followRename("b1/d02"); text != "" {
		t.Errorf("without a successor: %q", text)
	}
	const renamed = "b1/d02" + topology.ReplacedMark
	if text := d.followRename(renamed); d.Name != renamed || !strings.Contains(text, renamed) {
		t.Errorf("it is called %q: %q", d.Name, text)
	}
}
