package topology

import (
	"slices"

	"ashlar"
)

// Double gives the map twice as many groups in the epoch. The group of a stripe is the top
// bits of its id, so group g becomes 2g and 2g+1, on the same disks: no piece moves.
//
// Moved stays as it is, because the previous map names the same disks until one of the two groups
// changes. Only Fills count as new, because hosts report filled positions by the number of the
// group, and that number means another group now.
func (m *Map) Double(epoch ashlar.Epoch) {
	groups := make([]Group, 0, 2*len(m.Groups))
	for _, g := range m.Groups {
		for range 2 {
			half := Group{Disks: slices.Clone(g.Disks), Moved: g.Moved, Fills: slices.Clone(g.Fills)}
			for i := range half.Fills {
				half.Fills[i].Since = epoch
			}
			groups = append(groups, half)
		}
	}
	m.Groups = groups
	m.Settings.GroupBits++
}
