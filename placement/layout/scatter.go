package layout

// Doubling leaves both halves of a placement group on the same disks, so that a lost disk is
// still rebuilt from as few others as before. A rebalance therefore gives one half other disks.

import (
	"math/bits"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// scatterMax bounds the positions that one plan moves for that: the map names each while it moves.
const scatterMax = 1 << 16

// GroupsFor returns the number of placement groups that gives each of so many disks at least
// 100 positions, so that a rebuild writes to as many disks at once. It is a power of two.
func GroupsFor(disks, width int) int {
	return 1 << bits.Len(uint(max(1, (100*disks+width-1)/max(width, 1))-1))
}

// Twins counts the placement groups that a rebalance would move off the disks of their other half.
func Twins(disks int, table [][]topology.DiskNum) int { return len(twins(disks, table)) }

type twin struct{ group, of int }

// twins returns the groups that share most positions with a group that they were split from, the
// earliest splits first. There are none where that does no harm: the disks share groups with most
// others anyway.
func twins(disks int, table [][]topology.DiskNum) (all []twin) {
	if len(table) == 0 || disks < 4*len(table[0]) {
		return nil
	}
	width := len(table[0])
	for g, row := range table {
		for of := g; of > 0; {
			of &= of - 1
			same := 0
			for i, d := range row {
				same += one(table[of][i] == d)
			}
			if 3*same > 2*width && same > 2 {
				all = append(all, twin{g, of})
				break
			}
		}
	}
	if 8*len(all) < len(table) || (len(table)-len(all))*width*(width-1) >= disks*disks {
		return nil
	}
	slices.SortStableFunc(all, func(a, b twin) int { return bits.TrailingZeros(uint(b.group)) - bits.TrailingZeros(uint(a.group)) })
	return all
}

// scatter gives other disks to the positions that twins share. All leave their disks' load before
// any is placed: otherwise each group would get the disks that the one before it left.
func (p *reassigner) scatter() {
	var leaving []Change
	for _, t := range twins(len(p.leaf), p.old) {
		if len(leaving) >= scatterMax {
			break
		}
		for i, d := range p.table[t.group] {
			if g := ashlar.GroupID(t.group); d == p.table[t.of][i] && d == p.old[t.group][i] && p.leaf[d] != nil && !p.pinned(g, i) {
				leaving = append(leaving, Change{Group: g, Position: i, From: d})
				p.count(t.group, p.leaf[d], -1)
			}
		}
	}
	for _, c := range leaving {
		g := int(c.Group)
		to, cost := p.successor(g, c.Position)
		p.count(g, p.leaf[c.From], 1)
		if to != nil && cost <= p.breaches(p.table[g]) && !slices.Contains(p.old[g], to.disk.Num) {
			p.assign(g, c.Position, to)
		}
	}
}
