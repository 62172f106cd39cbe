package plan

import (
	"slices"
	"testing"

	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// A plan moves STANDARD to the hard disks, after a new class has got the SSDs.
func TestMoveToAMediumKeepsItsPromises(t *testing.T) {
	for _, hosts := range [][]int{{1, 1, 1}, {2, 2, 2}, {1, 1, 1, 1}, {3}, {4}} {
		m := cluster(t, 64, wide, hosts...)
		f := health.Facts{Heard: true, Disks: map[topology.DiskNum]health.DiskFacts{}}
		onSSDs := uint64(0)
		for n, positions := range Positions(m) {
			held := health.Held{Code: wide, Pieces: uint64(positions), RecordBytes: uint64(positions) << 20, StripeBytes: uint64(positions) << 22}
			f.Disks[topology.DiskNum(n)] = health.DiskFacts{UsedBytes: held.RecordBytes, Pieces: held.Pieces, Content: []health.Held{held}}
			m.Disks[n].Medium = topology.MediumHDD
			if n%4 < 2 {
				m.Disks[n].Medium, onSSDs = topology.MediumSSD, onSSDs+held.RecordBytes
			}
		}
		standard, fast := m.Table(0), m.Table(0)
		standard.Medium, fast.Medium, fast.Class = topology.MediumHDD, topology.MediumSSD, "FAST"
		m.SetTable(0, standard)
		m.SetTable(1, fast)
		rows, err := layout.Build(layout.OfMedium(m, layout.Disks(m), topology.MediumSSD), 64, 6, 3)
		if err != nil {
			t.Fatal(err)
		}
		for _, row := range rows {
			m.Groups = append(m.Groups, topology.Group{Disks: row})
		}
		p, err := Make(m, f)
		if err != nil || p.Bytes < onSSDs || p.Bytes > onSSDs*11/10 {
			t.Errorf("hosts %v: %d bytes move, and %d must: %v", hosts, p.Bytes, onSSDs, err)
		}
		moving := with(m, p.Changes)
		for _, c := range p.Changes {
			g := &moving.Groups[c.Group]
			g.Fills = append(g.Fills, topology.Fill{Position: uint8(c.Position), From: c.From, Since: 2})
		}
		got, promised := health.Judge(moving, f).Reads, p.Survives.Now.Worst(p.Survives.After)
		if p.During != nil {
			promised = *p.During
		}
		if got.Worst(promised) != promised || len(hosts) != 4 && p.During != nil {
			t.Errorf("hosts %v: %+v during the move; the plan says %+v, %+v", hosts, got, p.Survives, p.During)
		}
		if slices.Equal(hosts, []int{1, 1, 1}) && p.BetweenZones > 0 {
			t.Errorf("%d bytes move between zones", p.BetweenZones)
		}
	}
}
