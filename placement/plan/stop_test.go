package plan

import (
	"strings"
	"testing"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

func TestOkToStop(t *testing.T) {
	type edit func(*topology.Map, *health.Facts)
	nothing := func(*topology.Map, *health.Facts) {}
	for _, c := range []struct {
		name           string
		hosts, members []string
		edit           edit
		reason         string
	}{
		{"one host", []string{"a1"}, []string{"p1"}, nothing, ""},
		{"a zone", []string{"a1", "a2"}, nil, nothing, ""},
		{"a zone and a host", []string{"a1", "a2", "b3"}, nil, nothing, "placement groups would be unreadable"},
		{"two replicas of a shard", []string{"a1", "c6"}, nil, nothing, "no majority"},
		{"a disk has failed elsewhere", []string{"a1", "a2"}, nil, func(m *topology.Map, _ *health.Facts) { m.Disks[9].State = topology.DiskFailed }, "unreadable"},
		{"repairs wait", []string{"a1"}, nil, func(_ *topology.Map, f *health.Facts) { f.RepairSurvives = &health.Survival{} }, "wait for repair"},
		{"repairs with slack wait", []string{"a1"}, nil, func(_ *topology.Map, f *health.Facts) { f.RepairSurvives = &health.Survival{Disks: 1, Hosts: 1} }, ""},
		{"a host has just returned", []string{"a1"}, nil, func(_ *topology.Map, f *health.Facts) { f.Unchecked = 1 }, "consistency check"},
		{"a rebuild is not verified yet", []string{"a1"}, nil, func(_ *topology.Map, f *health.Facts) {
			disk := f.Disks[9]
			disk.Scrub.Verifying, disk.Scrub.Percent = true, 40
			f.Disks[9] = disk
		}, "being verified: the rebuilt pieces on "},
		{"another member is offline", []string{"a1"}, []string{"p1"}, func(_ *topology.Map, f *health.Facts) { f.Members[1].Voting = false }, "placement quorum"},
	} {
		m := cluster(t, 64, wide, 2, 2, 2)
		f := filled(m, 1<<30)
		f.Members = []health.Member{{Name: "p1", Voting: true}, {Name: "p2", Voting: true}, {Name: "p3", Voting: true}}
		c.edit(m, &f)
		s, err := Stopping(m, f, c.hosts, c.members)
		if err != nil || s.OK != (c.reason == "") || !strings.Contains(strings.Join(s.Reasons, "\n"), c.reason) {
			t.Errorf("%s: %+v, %v", c.name, s, err)
		}
	}
	m := cluster(t, 2, wide, 2, 2, 2)
	if _, err := Stopping(m, filled(m, 1), []string{"x"}, nil); !ashlar.Is(err, ashlar.Invalid) {
		t.Errorf("an unknown host: %v", err)
	}
}
