package topology

import (
	"fmt"
	"slices"
	"strings"
)

// GroupSet is a set of placement groups that can be compared and stored. It keeps its meaning when the groups are
// doubled: each element is a group's number and the GroupBits of that time, as in "17/6".
type GroupSet string

// GroupSetOf returns the set of these groups of the map.
func (m *Map) GroupSetOf(groups ...int) GroupSet {
	var elements []string
	for _, g := range groups {
		elements = append(elements, fmt.Sprintf("%d/%d", g, m.Settings.GroupBits))
	}
	return groupSetOf(elements)
}

func groupSetOf(elements []string) GroupSet {
	slices.Sort(elements)
	return GroupSet(strings.Join(slices.Compact(elements), " "))
}

// Union returns the groups that are in either set.
func (s GroupSet) Union(other GroupSet) GroupSet {
	if s == other || other == "" {
		return s
	}
	return groupSetOf(strings.Fields(string(s + " " + other)))
}

// GroupsIn returns the groups of the map that have stripes of the set, in ascending order.
func (m *Map) GroupsIn(s GroupSet) (groups []int) {
	for element := range strings.FieldsSeq(string(s)) {
		var group uint32
		var bits uint8
		if _, err := fmt.Sscanf(element, "%d/%d", &group, &bits); err != nil {
			continue
		}
		first := uint64(group) << m.Settings.GroupBits >> bits
		end := max((uint64(group)+1)<<m.Settings.GroupBits>>bits, first+1)
		for g := first; g < min(end, uint64(len(m.Groups))); g++ {
			groups = append(groups, int(g))
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}
