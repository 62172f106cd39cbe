package state

import (
	"slices"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// vacateWhatFits is Vacate, but also helps the tables that have fewer disks than pieces. The first of two
// replacements thus restores one piece of each stripe.
func vacateWhatFits(m *topology.Map, places []layout.Disk, pinned layout.Pinned) ([]layout.Change, error) {
	changes, err := Vacate(m, places, pinned)
	if err == nil {
		return changes, nil
	}
	got := map[topology.DiskNum]int{}
	for _, c := range changes {
		got[c.To]++
	}
	for t := range m.TableCount() {
		disks := placesOf(m, t, places)
		for i, group := range m.View(t).Groups {
			if len(disks) >= len(group.Disks) {
				break
			}
			// Every group needs every disk, so the zone rule has nothing to choose.
			g, row := ashlar.GroupID(t*m.TableLen()+i), slices.Clone(group.Disks)
			for _, d := range disks {
				if d.Closed || d.Spare > 0 && got[d.Num] >= d.Spare || slices.Contains(row, d.Num) {
					continue
				}
				if at := positionFor(m, d.Num, row, func(at int) bool { return pinned(g, at) }); at >= 0 {
					changes = append(changes, layout.Change{Group: g, Position: at, From: row[at], To: d.Num})
					row[at] = d.Num
					got[d.Num]++
				}
			}
		}
	}
	return changes, err
}

// positionFor returns the position of a row that a disk should take over, or -1. It prefers one that cannot be
// read, then that of the disk's predecessor or one in its zone, which keeps the order of the zones.
func positionFor(m *topology.Map, to topology.DiskNum, row []topology.DiskNum, pinned func(int) bool) int {
	best, bestRank := -1, []int(nil)
	for at, n := range row {
		if pinned(at) || !Gone(m, n) && !m.Disks[n].Drain {
			continue
		}
		rank := []int{one(!m.Readable(n)), one(!m.Reliable(n)), one(!m.Live(n)), one(m.Disks[n].Name == m.Disks[to].Name+replacedMark), one(m.Zone(n) == m.Zone(to))}
		if slices.Compare(rank, bestRank) > 0 {
			best, bestRank = at, rank
		}
	}
	return best
}
