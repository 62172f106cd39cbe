package layout

import (
	"slices"

	"ashlar/placement/topology"
)

// A disk is far from its share beyond this fraction of it, and farPositions more.
const farFraction, farPositions = 0.2, 2

// BelowShare returns the disks to which Rebalance would move positions, because they have far fewer than their share,
// or another disk has far more. It is much quicker than Rebalance.
func BelowShare(disks []Disk, table [][]topology.DiskNum) (below []topology.DiskNum) {
	p, err := newReassigner(disks, table, nil)
	if err != nil {
		return nil // too few disks: there is nothing to even out
	}
	far := func(l *node, sign float64) bool { return sign*l.load.excess() > farFraction*l.load.target+farPositions }
	var above, farAbove []*node
	for _, d := range disks {
		l := p.leaf[d.Num]
		if l.load.excess() >= 0.5 {
			above = append(above, l)
		}
		if far(l, 1) {
			farAbove = append(farAbove, l)
		}
	}
	for _, d := range disks {
		to, sources := p.leaf[d.Num], farAbove
		if far(to, -1) {
			sources = above
		}
		if !d.Closed && to.load.excess() <= -0.5 && slices.ContainsFunc(sources, func(from *node) bool { return p.couldLevel(from, to) }) {
			below = append(below, d.Num)
		}
	}
	return below
}

// couldLevel reports whether level would move a position between two disks.
func (p *reassigner) couldLevel(from, to *node) bool {
	if zoneOf(from) != zoneOf(to) && !p.uneven(zoneOf(from), zoneOf(to)) || !p.worthwhile(&from.load, &to.load) {
		return false
	}
	return slices.ContainsFunc(from.load.groups, func(g int) bool {
		return p.fits(p.table[g], slices.Index(p.table[g], from.disk.Num), from, to)
	})
}
