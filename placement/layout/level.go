package layout

import (
	"cmp"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// The cost of violating each part of the zone rule. One worse violation outweighs all the lesser ones
// that a group can have.
const (
	costOrder = 1
	costRack  = 100 * costOrder
	costHost  = 100 * costRack
	costZone  = 100 * costHost
	costTwice = 100 * costZone
)

// judge computes the cost of single rows of a table. It is called thousands of times a second.
type judge struct {
	leaf  map[topology.DiskNum]*node // the disks that may hold pieces
	rules map[*node]*zoneRule
	// leaving are the disks whose pieces count although they are not in the tree: see leaving.go.
	leaving map[topology.DiskNum]*node
}

// newJudge prepares the caps of the zone rule for groups with width pieces.
func newJudge(root *node, width int) judge {
	p := judge{leaf: map[topology.DiskNum]*node{}, rules: map[*node]*zoneRule{}}
	root.walk(func(n *node) {
		if n.level == levelDisk {
			p.leaf[n.disk.Num] = n
		}
	})
	for i, most := range root.caps(width) {
		p.rules[root.kids[i]] = newZoneRule(root.kids[i], most, width)
	}
	return p
}

// breaches returns the cost of a row's violations of the zone rule, or 0. Check describes them in words.
func (p *judge) breaches(row []topology.DiskNum) (cost int) {
	var at [ashlar.PiecesMax]*node
	for i, d := range row {
		at[i] = p.counted(d)
	}
	leaves := at[:len(row)]
	for i, l := range leaves {
		if l == nil {
			cost += costTwice
			continue
		}
		var disk, host, rack, zone int
		firstHost, firstRack, firstZone := true, true, true
		for j, o := range leaves {
			if o == nil {
				continue
			}
			if o == l {
				disk++
			}
			if o.up == l.up {
				host++
				firstHost = firstHost && j >= i
			}
			if o.up.up == l.up.up {
				rack++
				firstRack = firstRack && j >= i
			}
			if o.up.up.up == l.up.up.up {
				zone++
				firstZone = firstZone && j >= i
			}
		}
		rule := p.rules[l.up.up.up]
		cost += (disk - 1) * costTwice
		if firstZone {
			cost += max(0, zone-rule.most) * costZone
		}
		if firstHost {
			cost += max(0, host-rule.host[zone]) * costHost
		}
		if firstRack {
			cost += max(0, rack-rule.rack[zone][l.up.up]) * costRack
		}
	}
	return cost + disorder(leaves)*costOrder
}

// disorder counts the positions that return to a zone while another one, which has
// pieces left, was used less often.
func disorder(leaves []*node) (n int) {
	var used [ashlar.PiecesMax]int // for each position: how often its zone occurs before position i
	for i, l := range leaves {
		if l == nil {
			continue
		}
		zone, early := zoneOf(l), false
		for j := i + 1; j < len(leaves); j++ {
			if leaves[j] != nil {
				early = early || used[j] < used[i]
				used[j] += one(zoneOf(leaves[j]) == zone)
			}
		}
		n += one(early)
	}
	return n
}

// slack is how far a disk may be from its target before level corrects that. Moves are not free, so
// small differences stay.
func (l *load) slack() float64 { return max(1, l.target/100) }

// level moves positions from disks above their target to disks below it, as long as one of the two is
// outside its slack. To fill a new disk of a large cluster, others have to go below their target, by
// no more than their slack.
func (p *reassigner) level() {
	all := slices.Collect(maps.Values(p.leaf))
	for p.levelOnce(all) { // it ends, because each move brings the loads of two disks closer
	}
}

func (p *reassigner) levelOnce(all []*node) (moved bool) {
	slices.SortFunc(all, func(a, b *node) int {
		return cmp.Or(cmp.Compare(a.load.excess(), b.load.excess()), cmp.Compare(a.key, b.key))
	})
	for i, to := range all {
		if to.disk.Closed {
			continue
		}
		for hi := len(all) - 1; hi > i && to.load.excess() <= -0.5; hi-- {
			from := all[hi]
			if from.up.up.up != to.up.up.up && !p.uneven(from.up.up.up, to.up.up.up) {
				continue
			}
			for !to.disk.Closed && p.worthwhile(&from.load, &to.load) && p.moveOne(from, to) {
				moved = true
			}
		}
	}
	return moved
}

// worthwhile reports whether a position should go from one disk to another.
func (p *reassigner) worthwhile(from, to *load) bool {
	if -to.excess() > to.slack() && from.excess()-1 >= -from.slack() {
		return true
	}
	return from.excess() >= 0.5 && to.excess() <= -0.5 && (from.excess() > from.slack() || -to.excess() > to.slack())
}

// uneven reports whether a zone has too much and another one too little.
func (p *reassigner) uneven(from, to *node) bool {
	return from.load.excess() > from.load.slack() && -to.load.excess() > to.load.slack()
}

// moveOne moves one position between two disks, in the first group where that adds no violation. It
// reports whether there was such a group.
func (p *reassigner) moveOne(from, to *node) bool {
	for _, g := range from.load.groups {
		row := p.table[g]
		if i := slices.Index(row, from.disk.Num); !p.pinned(ashlar.GroupID(g), i) && p.fits(row, i, from, to) {
			p.assign(g, i, to)
			return true
		}
	}
	return false
}

// fits reports whether a disk can take position i from another disk without a new violation.
func (p *reassigner) fits(row []topology.DiskNum, i int, from, to *node) bool {
	if slices.Contains(row, to.disk.Num) {
		return false
	}
	if zone := to.up.up.up; from.up.up.up == zone { // the zone keeps its number of pieces, and the group its order
		pieces, host, rack := 0, 0, 0
		for j, d := range row {
			l := p.counted(d)
			if l == nil {
				continue
			}
			pieces += one(l.up.up.up == zone)
			host += one(j != i && l.up == to.up)
			rack += one(j != i && l.up.up == to.up.up)
		}
		rule := p.rules[zone]
		return (from.up == to.up || host < rule.host[pieces]) && (from.up.up == to.up.up || rack < rule.rack[pieces][to.up.up])
	}
	have := p.breaches(row)
	row[i] = to.disk.Num
	got := p.breaches(row)
	row[i] = from.disk.Num
	return got <= have
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
