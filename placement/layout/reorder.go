package layout

import (
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// reorder restores the order of zones in a group. That takes two changes or more at once, so moving
// one position at a time does not find it.
func (p *reassigner) reorder(g int) {
	row := p.table[g]
	leaves := make([]*node, len(row))
	for i, d := range row {
		if leaves[i] = p.leaf[d]; leaves[i] == nil {
			return
		}
	}
	if disorder(leaves) == 0 {
		return
	}
	zones := p.zoneOrder(g, leaves)
	if zones == nil {
		return
	}
	next := make([]topology.DiskNum, len(row))
	for i := range next {
		next[i] = noDisk
		if was := p.leaf[p.old[g][i]]; was != nil && zoneOf(was) == zones[i] {
			next[i] = was.disk.Num
		}
	}
	for i := range next {
		if next[i] != noDisk {
			continue
		}
		leaf := p.inZone(g, zones[i], next)
		if leaf == nil {
			return
		}
		next[i] = p.unused(g, leaf, next).disk.Num
	}
	for i, kept := range next { // the disks that stay may share a host or a rack
		have := p.breaches(next)
		if have == 0 || p.pinned(ashlar.GroupID(g), i) {
			continue
		}
		next[i] = noDisk
		if leaf := p.inZone(g, zones[i], next); leaf != nil {
			next[i] = p.unused(g, leaf, next).disk.Num
		}
		if p.breaches(next) >= have {
			next[i] = kept
		}
	}
	if p.breaches(next) >= p.breaches(row) {
		return
	}
	for i, d := range next {
		if row[i] != d {
			p.assign(g, i, p.leaf[d])
		}
	}
}

func zoneOf(leaf *node) *node { return leaf.up.up.up }

// zoneOrder returns a zone for each position, so that the zones keep their number of pieces
// and alternate, and few positions leave the zone that holds their data. It is nil if a
// pinned position would have to.
func (p *reassigner) zoneOrder(g int, leaves []*node) []*node {
	left := make([]*node, len(leaves))
	for i, l := range leaves {
		left[i] = zoneOf(l)
	}
	zones := make([]*node, len(leaves))
	for start := 0; len(left) > 0; {
		var round, rest []*node // each zone that has pieces left comes once in a round
		for _, z := range left {
			if slices.Contains(round, z) {
				rest = append(rest, z)
			} else {
				round = append(round, z)
			}
		}
		end := start + len(round)
		for _, pinnedOnly := range []bool{true, false} {
			for i := start; i < end; i++ {
				was := p.leaf[p.old[g][i]]
				if zones[i] != nil || was == nil || pinnedOnly && !p.pinned(ashlar.GroupID(g), i) {
					continue
				}
				if k := slices.Index(round, zoneOf(was)); k >= 0 {
					zones[i] = round[k]
					round = slices.Delete(round, k, k+1)
				} else if pinnedOnly {
					return nil
				}
			}
		}
		for i := start; i < end; i++ {
			if zones[i] == nil {
				zones[i], round = round[0], round[1:]
			}
		}
		start, left = end, rest
	}
	return zones
}

// unused returns leaf, unless that disk is losing another position of the group and its host has an
// unused disk. It then returns that one, because leaf would hold two pieces of a stripe during the
// move.
func (p *reassigner) unused(g int, leaf *node, row []topology.DiskNum) *node {
	if !slices.Contains(p.old[g], leaf.disk.Num) {
		return leaf
	}
	best := leaf
	for _, k := range leaf.up.kids {
		if k.disk.Closed || slices.Contains(p.old[g], k.disk.Num) || slices.Contains(row, k.disk.Num) {
			continue
		}
		if best == leaf || p.emptier(g, k, best) {
			best = k
		}
	}
	return best
}
