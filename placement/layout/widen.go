package layout

import (
	"fmt"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Widen returns the table with width disks in each group. The positions that exist stay as they
// are. New ones are added one at a time, so that every prefix follows the zone rule as far as
// those allow. It fails with kind Invalid if a group finds too few disks.
func Widen(disks []Disk, table [][]topology.DiskNum, width int) ([][]topology.DiskNum, error) {
	for last := len(table[0]); last < width; last++ {
		wider := make([][]topology.DiskNum, len(table))
		for g, row := range table {
			wider[g] = append(slices.Clip(row), noDisk)
		}
		p, err := newReassigner(disks, wider, func(_ ashlar.GroupID, position int) bool { return position < last })
		if err != nil {
			return nil, err
		}
		p.vacate()
		table = p.table
		if g := slices.IndexFunc(table, func(row []topology.DiskNum) bool { return row[last] == noDisk }); g >= 0 {
			return nil, ashlar.E("placement: widen", "", ashlar.Invalid, fmt.Errorf(
				"group %d finds only %d of %d disks that are online and have free space: add disks", g, last, width))
		}
	}
	return table, nil
}

// OfMedium returns those of the disks that a table of a medium may use.
func OfMedium(m *topology.Map, disks []Disk, medium topology.Medium) []Disk {
	return slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return !medium.Accepts(m.Disks[d.Num].Medium) })
}
