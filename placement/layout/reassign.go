package layout

// Changing an existing group table.
//
// A new table is built from the top of the failure tree (layout.go). An existing one cannot be
// built again, because nearly all data would move. So it is changed one position at a time, in
// these steps:
//
//  1. vacate gives the positions of disks that are gone to other disks. It comes first, because
//     those pieces must move in any case.
//  2. spread repairs violations of the zone rule, and of the order of zones (reorder.go).
//  3. scatter separates the halves of doubled groups (scatter.go).
//  4. level evens out the load, without adding a violation (level.go).
//  5. spreadRest searches more slowly for repairs of the violations that are left.
//
// Vacate runs step 1, MendExcept steps 1, 2 and 5, and Rebalance all of them. Each returns the
// difference between the old and the new table, so a position that changes twice moves once.

import (
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Change gives one position of a placement group to another disk.
type Change struct {
	Group    ashlar.GroupID
	Position int
	From, To topology.DiskNum
}

// Pinned reports whether a position must stay on its disk, for instance because it is still being
// filled. That also holds if the disk is gone.
type Pinned func(group ashlar.GroupID, position int) bool

// Vacate returns the fewest changes after which every position of the table is on one of disks. Each
// new disk keeps the zone rule as well as possible, and those that are emptiest for their weight come
// first. It fails with kind Invalid if there are fewer disks than pieces.
func Vacate(disks []Disk, table [][]topology.DiskNum) ([]Change, error) {
	return VacateExcept(disks, table, nil)
}

// VacateExcept is Vacate, but leaves the pinned positions where they are, and those that only closed
// disks could take.
func VacateExcept(disks []Disk, table [][]topology.DiskNum, pinned Pinned) ([]Change, error) {
	p, err := newReassigner(disks, table, pinned)
	if err != nil {
		return nil, err
	}
	p.vacate()
	return p.changes(), nil
}

// MendExcept returns the changes of VacateExcept, and those that repair violations of the zone rule.
// It does not even out the load.
func MendExcept(disks []Disk, table [][]topology.DiskNum, pinned Pinned) ([]Change, error) {
	p, err := newReassigner(disks, table, pinned)
	if err != nil {
		return nil, err
	}
	p.vacate()
	p.spread()
	p.spreadRest()
	return p.changes(), nil
}

// MendFirst is MendExcept, but stops at the first group that it changes. It is a quick way to learn
// whether MendExcept would change anything.
func MendFirst(disks []Disk, table [][]topology.DiskNum, pinned Pinned) ([]Change, error) {
	p, err := newReassigner(disks, table, pinned)
	if err != nil {
		return nil, err
	}
	p.vacate()
	for g, row := range p.table {
		p.spreadGroup(g, p.likelyHelps)
		p.spreadRestOfGroup(g)
		if !slices.Equal(row, p.old[g]) {
			break
		}
	}
	return p.changes(), nil
}

// Violates returns a function that reports whether a group with width pieces violates the zone rule, or
// has a position that is not on one of disks. MendExcept searches only for such groups.
func Violates(disks []Disk, width int) func(row []topology.DiskNum) bool {
	j := newJudge(grow(disks), width)
	return func(row []topology.DiskNum) bool { return j.breaches(row) > 0 }
}

// Rebalance returns the changes of Vacate, and those that restore the zone rule and an even load on
// the given disks. That is needed after a disk, host, rack or zone was added, or a weight was changed.
// It also separates the halves of doubled groups (scatter.go).
func Rebalance(disks []Disk, table [][]topology.DiskNum) ([]Change, error) {
	return RebalanceExcept(disks, table, nil)
}

// RebalanceExcept is Rebalance, but leaves alone the positions that VacateExcept does.
func RebalanceExcept(disks []Disk, table [][]topology.DiskNum, pinned Pinned) ([]Change, error) {
	p, err := newReassigner(disks, table, pinned)
	if err != nil {
		return nil, err
	}
	p.vacate()
	p.spread()
	p.scatter()
	p.level()
	if p.spreadRest() {
		p.level()
	}
	return p.changes(), nil
}

// reassigner changes a copy of a group table, one position at a time. It never shuffles a row:
// position i holds piece i of each stripe, so every changed position moves data.
type reassigner struct {
	judge
	root   *node
	old    [][]topology.DiskNum
	table  [][]topology.DiskNum
	pinned Pinned
}

// load is how many positions a node of the failure tree has, and how many it should have. Closed disks
// do not count for the nodes above them, so that the load of those shows where there is free space.
type load struct {
	positions int
	target    float64
	groups    []int // of a leaf: the groups that have a position on it
}

func (l *load) excess() float64 { return float64(l.positions) - l.target }

// zoneRule holds the caps of one zone. Those of its hosts and racks are indexed by the number of
// pieces that a group has in the zone.
type zoneRule struct {
	most int // the most pieces that a group may have in the zone
	host []int
	rack []map[*node]int
}

func newReassigner(all []Disk, table [][]topology.DiskNum, pinned Pinned) (*reassigner, error) {
	const op = "placement: reseat"
	if len(table) == 0 {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("there is no group table"))
	}
	disks, width := withoutLeaving(all), len(table[0])
	if len(disks) < width {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf(
			"a group has %d pieces on as many disks, but there are %d disks (%s): add %d more",
			width, len(disks), census(disks), width-len(disks)))
	}
	if pinned == nil {
		pinned = func(ashlar.GroupID, int) bool { return false }
	}
	root := grow(disks)
	p := &reassigner{
		judge: newJudge(root, width), root: root, old: table, table: make([][]topology.DiskNum, len(table)),
		pinned: pinned,
	}
	p.addLeaving(root, all)
	p.setTargets(p.root, map[int]float64{width: float64(len(table))})
	p.root.walk(func(l *node) { // in a fixed order, because floating-point sums depend on it
		for n := l.up; n != nil && l.disk != nil && l.disk.Closed; n = n.up {
			n.load.target -= l.load.target
		}
	})
	for g, row := range table {
		p.table[g] = slices.Clone(row)
		for _, d := range row {
			p.count(g, p.leaf[d], 1)
		}
	}
	return p, nil
}

func newZoneRule(zone *node, most, width int) *zoneRule {
	r := &zoneRule{most: most, host: make([]int, width+1), rack: make([]map[*node]int, width+1)}
	for pieces := 1; pieces <= width; pieces++ {
		r.host[pieces] = zone.perHost(pieces)
		r.rack[pieces] = map[*node]int{}
		for i, limit := range zone.caps(pieces) {
			r.rack[pieces][zone.kids[i]] = limit
		}
	}
	return r
}

// setTargets sets the target loads of n and of the nodes below it. groups maps a number of pieces to
// the expected number of groups that have so many pieces in n.
func (p *reassigner) setTargets(n *node, groups map[int]float64) {
	counts := slices.Sorted(maps.Keys(groups)) // a fixed order, because floating-point sums depend on it
	for _, pieces := range counts {
		n.load.target += float64(pieces) * groups[pieces]
	}
	for i, kid := range n.kids {
		of := map[int]float64{}
		for _, pieces := range counts {
			if pieces == 0 {
				continue
			}
			many := groups[pieces]
			x := n.share(uint8(pieces))[i]
			of[whole(x)] += many * (1 - part(x))
			of[whole(x)+1] += many * part(x)
		}
		p.setTargets(kid, of)
	}
}

// count records that a disk has gained (by = 1) or lost (by = -1) a position of group g.
func (p *reassigner) count(g int, leaf *node, by int) {
	if leaf == nil {
		return
	}
	l := &leaf.load
	l.positions += by
	for n := leaf.up; n != nil && !leaf.disk.Closed; n = n.up {
		n.load.positions += by
	}
	if by > 0 {
		l.groups = append(l.groups, g)
	} else if i := slices.Index(l.groups, g); i >= 0 {
		l.groups = slices.Delete(l.groups, i, i+1)
	}
}

// assign gives a position to a disk, and closes the disk if no more fit on it.
func (p *reassigner) assign(g, position int, to *node) {
	p.count(g, p.leaf[p.table[g][position]], -1)
	p.table[g][position] = to.disk.Num
	p.count(g, to, 1)
	if to.disk.Spare > 0 && !slices.Contains(p.old[g], to.disk.Num) {
		to.disk.Spare--
		if to.disk.Spare == 0 {
			p.close(to)
		}
	}
}

// close marks a full disk as closed, and subtracts its load from the nodes above it.
func (p *reassigner) close(leaf *node) {
	leaf.disk.Closed, leaf.open = true, 0
	for n := leaf.up; n != nil; n = n.up {
		n.open--
		n.load.positions -= leaf.load.positions
		n.load.target -= leaf.load.target
	}
}

// vacate finds other disks for the positions whose disks are not in the tree.
func (p *reassigner) vacate() {
	for g, row := range p.table {
		var filled []int
		for i := range row {
			if !p.mustMove(g, i) {
				continue
			}
			if to, _ := p.successor(g, i); to != nil {
				p.assign(g, i, to)
				filled = append(filled, i)
			}
		}
		p.swap(row, filled)
	}
}

// swap exchanges the new disks of the positions that vacate has just assigned, where that improves the
// order of the group's zones. It costs nothing, because they hold no data yet.
func (p *reassigner) swap(row []topology.DiskNum, filled []int) {
	for n, i := range filled {
		for _, j := range filled[:n] {
			have := p.breaches(row)
			row[i], row[j] = row[j], row[i]
			if p.breaches(row) >= have {
				row[i], row[j] = row[j], row[i]
			}
		}
	}
}

// spread moves positions of groups that violate the zone rule, as long as that helps. It tries only
// the positions that are likely to.
func (p *reassigner) spread() {
	for g := range p.table {
		p.spreadGroup(g, p.likelyHelps)
	}
}

// spreadRest tries every position of the groups that still have too many pieces in one place,
// and reports whether any moved. It is the last step, because it is slower than spread and
// levelling removes most of these violations with moves that are needed anyway.
func (p *reassigner) spreadRest() (moved bool) {
	for g := range p.table {
		if p.spreadRestOfGroup(g) {
			moved = true
		}
	}
	return moved
}

func (p *reassigner) spreadRestOfGroup(g int) (moved bool) {
	if p.allPinned(g) {
		return false
	}
	have := p.breaches(p.table[g])
	if have < costRack {
		return false
	}
	p.spreadGroup(g, func([]topology.DiskNum, int, int) bool { return true })
	return p.breaches(p.table[g]) < have
}

// spreadGroup makes the best move among the positions that try accepts, until none helps.
func (p *reassigner) spreadGroup(g int, try func(row []topology.DiskNum, position, have int) bool) {
	if p.allPinned(g) {
		return
	}
	row := p.table[g]
	for have := p.breaches(row); have > 0; {
		best, at, cost := (*node)(nil), 0, have
		for i := range row {
			if !try(row, i, have) || p.pinned(ashlar.GroupID(g), i) {
				continue
			}
			if to, c := p.successor(g, i); to != nil && c < cost {
				best, at, cost = to, i, c
			}
		}
		if best == nil {
			break
		}
		p.assign(g, at, best)
		have = cost
	}
	p.reorder(g)
}

// allPinned reports whether no position of a group may move.
func (p *reassigner) allPinned(g int) bool {
	for i := range p.table[g] {
		if !p.pinned(ashlar.GroupID(g), i) {
			return false
		}
	}
	return true
}

// likelyHelps reports whether a row, whose violations cost have, is no worse without a position.
// That misses some useful moves: with one piece fewer in its zone the caps may be lower, so that
// the row looks worse until the piece has its new disk.
func (p *reassigner) likelyHelps(row []topology.DiskNum, position, have int) bool {
	disk := row[position]
	row[position] = noDisk
	without := p.breaches(row) - costTwice
	row[position] = disk
	return without < have || have >= costRack && without/costRack == have/costRack
}

// successor returns the best other disk for a position, and the cost of the row's violations with it.
// The disk is nil if there is none.
func (p *reassigner) successor(g, position int) (*node, int) {
	row := slices.Clone(p.table[g])
	before := row[position]
	for i := range row {
		if i == position || p.mustMove(g, i) {
			row[i] = noDisk
		}
	}
	var best *node
	var cost int
	for _, zone := range p.root.kids {
		leaf := p.inZone(g, zone, row)
		if leaf == nil || leaf.disk.Num == before {
			continue
		}
		row[position] = leaf.disk.Num
		c := p.breaches(row)
		row[position] = noDisk
		if best == nil || c < cost || c == cost && p.emptier(g, leaf.up.up.up, best.up.up.up) {
			best, cost = leaf, c
		}
	}
	return best, cost
}

// noDisk marks a position without a disk.
const noDisk = ^topology.DiskNum(0)

// inZone returns the emptiest disk of a zone that the row does not use. It descends from the zone to a
// rack, a host and a disk, and prefers at each level a child that is below its cap.
func (p *reassigner) inZone(g int, zone *node, row []topology.DiskNum) *node {
	var at, openAt [ashlar.PiecesMax]*node
	in, open := at[:0], openAt[:0]
	for _, d := range row {
		if l := p.counted(d); l != nil && l.up.up.up == zone {
			in = append(in, l)
			if !l.disk.Closed {
				open = append(open, l)
			}
		}
	}
	rule, pieces := p.rules[zone], len(in)+1
	n := zone
	for n.level != levelDisk {
		var best *node
		bestAtCap := false
		for _, k := range n.kids {
			if best != nil && !bestAtCap && !p.emptier(g, k, best) {
				continue // it cannot win, so its pieces need not be counted
			}
			used := usedOf(in, k)
			if usedOf(open, k) >= k.open {
				continue // none of its disks can take a piece
			}
			atCap := k.level == levelRack && used >= rule.rack[pieces][k] || k.level == levelHost && used >= rule.host[pieces]
			if best == nil || bestAtCap && !atCap || atCap == bestAtCap && p.emptier(g, k, best) {
				best, bestAtCap = k, atCap
			}
		}
		if best == nil {
			return nil
		}
		n = best
	}
	return n
}

// usedOf counts the leaves that are n or below it.
func usedOf(leaves []*node, n *node) (used int) {
	for _, l := range leaves {
		for l.level > n.level {
			l = l.up
		}
		if l == n {
			used++
		}
	}
	return used
}

// emptier reports whether a has a smaller share of its target than b. A hash of the group and the node
// breaks a tie.
func (p *reassigner) emptier(g int, a, b *node) bool {
	x, y := float64(a.load.positions)/a.load.target, float64(b.load.positions)/b.load.target
	return x < y || x == y && a.luck(g) > b.luck(g)
}

// changes lists the positions in which the new table differs from the old one.
func (p *reassigner) changes() (all []Change) {
	for g, row := range p.table {
		for i, d := range row {
			if was := p.old[g][i]; was != d {
				all = append(all, Change{Group: ashlar.GroupID(g), Position: i, From: was, To: d})
			}
		}
	}
	return all
}
