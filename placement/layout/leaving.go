package layout

// A pinned position stays on a disk that is leaving, for instance until it is filled. Meanwhile the zone rule must count
// it, or its host and zone would get another piece of the group. But the caps and the loads are those of the other disks.

import (
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// WithLeaving returns disks, and the other disks of the map as leaving.
func WithLeaving(m *topology.Map, disks []Disk) []Disk {
	stays := make([]bool, len(m.Disks))
	for _, d := range disks {
		stays[d.Num] = true
	}
	all := slices.Clone(disks)
	for _, d := range Disks(m) {
		if !stays[d.Num] {
			d.leaving, d.Closed = true, true
			all = append(all, d)
		}
	}
	return all
}

func withoutLeaving(disks []Disk) []Disk {
	return slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return d.leaving })
}

// addLeaving gives each leaving disk a leaf that points into the tree, but is no part of it. It omits those of a
// zone that the tree lacks, because no position can move there.
func (p *judge) addLeaving(root *node, disks []Disk) {
	p.leaving = map[topology.DiskNum]*node{}
	for _, d := range disks {
		if !d.leaving {
			continue
		}
		at := root
		for _, key := range d.keys() {
			if i := slices.IndexFunc(at.kids, func(k *node) bool { return k.key == key }); i >= 0 {
				at = at.kids[i]
			} else {
				at = &node{level: at.level + 1, key: key, up: at}
			}
		}
		if p.rules[zoneOf(at)] != nil {
			at.disk, p.leaving[d.Num] = &d, at
		}
	}
}

// counted returns the leaf of a disk whose pieces count for the zone rule, or nil.
func (p *judge) counted(d topology.DiskNum) *node {
	if l := p.leaf[d]; l != nil {
		return l
	}
	return p.leaving[d]
}

// mustMove reports whether a position is neither pinned nor on a disk of the tree.
func (p *reassigner) mustMove(g, position int) bool {
	return p.leaf[p.table[g][position]] == nil && !p.pinned(ashlar.GroupID(g), position)
}
