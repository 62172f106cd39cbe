package layout

import (
	"slices"
	"sync"

	"ashlar/placement/topology"
)

// KeepNearby exchanges the new disks among the changed positions of each group, so that a position stays on its
// host, or in its zone, wherever that gets a position anyway. The loads stay as they are, and no violation is added.
//
// A position that moves is lost with its previous disk and with its new one. So a host that gives one position
// away and gets another would count for both until the move ends.
//
// Changes are ordered by group, and are those of table, which is one of m's, over disks.
func KeepNearby(m *topology.Map, disks []Disk, table [][]topology.DiskNum, changes []Change) []Change {
	rules := sync.OnceValue(func() *judge {
		root := grow(withoutLeaving(disks))
		j := newJudge(root, len(table[0]))
		j.addLeaving(root, disks)
		return &j
	})
	for rest := changes; len(rest) > 0; {
		end := slices.IndexFunc(rest, func(c Change) bool { return c.Group != rest[0].Group })
		if end < 0 {
			end = len(rest)
		}
		group, row := rest[:end], table[rest[0].Group]
		rest = rest[end:]
		if near := nearest(m, group); !slices.Equal(near, group) && rules().breaches(applied(row, near)) <= rules().breaches(applied(row, group)) {
			copy(group, near)
		}
	}
	return slices.DeleteFunc(changes, func(c Change) bool { return c.From == c.To })
}

// nearest gives each live previous disk itself, or else a new one of its host, or else one of its zone.
func nearest(m *topology.Map, changes []Change) []Change {
	near, settled := slices.Clone(changes), make([]bool, len(changes))
	for _, same := range []func(a, b topology.DiskNum) bool{
		func(a, b topology.DiskNum) bool { return a == b },
		func(a, b topology.DiskNum) bool { return m.Disks[a].Host == m.Disks[b].Host },
		func(a, b topology.DiskNum) bool { return m.Zone(a) == m.Zone(b) },
	} {
		for i, c := range near { // first those that need no exchange
			settled[i] = settled[i] || m.Live(c.From) && same(c.From, c.To)
		}
		for i := range near {
			for j := range near {
				if !settled[i] && !settled[j] && m.Live(near[i].From) && same(near[i].From, near[j].To) {
					near[i].To, near[j].To = near[j].To, near[i].To
					settled[i] = true
				}
			}
		}
	}
	return near
}

// applied returns a copy of a row with changes.
func applied(row []topology.DiskNum, changes []Change) []topology.DiskNum {
	row = slices.Clone(row)
	for _, c := range changes {
		row[c.Position] = c.To
	}
	return row
}
