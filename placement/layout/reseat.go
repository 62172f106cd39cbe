package layout

import (
	"fmt"
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Change gives one seat of a group to another disk.
type Change struct {
	Group    ashlar.GroupID
	Position int
	From, To topology.DiskNum
}

// Pinned reports whether a seat has to stay as it is, for instance because its disk is
// still being filled. It stays on a disk that is gone, too.
type Pinned func(group ashlar.GroupID, position int) bool

// Vacate returns the fewest changes after which no seat of the table is on a disk
// that is not among disks. Each successor keeps the zone rule as well as the
// disks allow, and those that are emptiest for their weight come first. It fails
// with kind Invalid if there are fewer disks than pieces.
func Vacate(disks []Disk, table [][]topology.DiskNum) ([]Change, error) {
	return VacateExcept(disks, table, nil)
}

// VacateExcept is Vacate but for the pinned seats, and those that only closed disks
// could take: these stay where they are.
func VacateExcept(disks []Disk, table [][]topology.DiskNum, pinned Pinned) ([]Change, error) {
	p, err := newReassigner(disks, table, pinned)
	if err != nil {
		return nil, err
	}
	p.vacate()
	return p.changes(), nil
}

// MendExcept returns the changes of VacateExcept and those that bring groups back to the
// zone rule, whatever the load.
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

// Rebalance returns the changes of Vacate and those that bring the table to the
// zone rule and to an even load on the disks that there are now: after a disk, a
// host, a rack or a zone was added, or a weight was changed. It also spreads the halves
// of doubled groups (scatter.go).
func Rebalance(disks []Disk, table [][]topology.DiskNum) ([]Change, error) {
	return RebalanceExcept(disks, table, nil)
}

// RebalanceExcept is Rebalance but for the seats that VacateExcept leaves alone.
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

// reseat changes a group table one seat at a time. Positions keep their order, for
// a position is a piece: to move it costs bytes.
type reassigner struct {
	judge
	root   *node
	old    [][]topology.DiskNum
	table  [][]topology.DiskNum
	load   map[*node]*load
	pinned Pinned
}

// load is what a node holds and what it should hold, in seats. Closed disks do not count
// for what is above them: it says where there is room.
type load struct {
	positions int
	target    float64
	groups    []int // of a leaf: the groups that have a seat on it
}

func (l *load) excess() float64 { return float64(l.positions) - l.target }

// zoneRule holds the caps of one zone, by its number of pieces in a group.
type zoneRule struct {
	most int // pieces of a group in the zone
	host []int
	rack []map[*node]int
}

func newReassigner(disks []Disk, table [][]topology.DiskNum, pinned Pinned) (*reassigner, error) {
	const op = "placement: reseat"
	if len(table) == 0 {
		return nil, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("there is no group table"))
	}
	width := len(table[0])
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
		load: map[*node]*load{}, pinned: pinned,
	}
	p.root.walk(func(n *node) { p.load[n] = &load{} })
	p.setTargets(p.root, map[int]float64{width: float64(len(table))})
	p.root.walk(func(l *node) { // in a fixed order, for the sums are rounded
		for n := l.up; n != nil && l.disk != nil && l.disk.Closed; n = n.up {
			p.load[n].target -= p.load[l].target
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

// expect sets the targets below n, which holds so many pieces of so many groups.
func (p *reassigner) setTargets(n *node, groups map[int]float64) {
	counts := slices.Sorted(maps.Keys(groups)) // a fixed order, for the sums are rounded
	for _, pieces := range counts {
		p.load[n].target += float64(pieces) * groups[pieces]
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

// count notes that a leaf got a seat of a group, or lost one.
func (p *reassigner) count(g int, leaf *node, by int) {
	if leaf == nil {
		return
	}
	l := p.load[leaf]
	l.positions += by
	for n := leaf.up; n != nil && !leaf.disk.Closed; n = n.up {
		p.load[n].positions += by
	}
	if by > 0 {
		l.groups = append(l.groups, g)
	} else if i := slices.Index(l.groups, g); i >= 0 {
		l.groups = slices.Delete(l.groups, i, i+1)
	}
}

// put gives a seat to a disk.
func (p *reassigner) assign(g, position int, to *node) {
	p.count(g, p.leaf[p.table[g][position]], -1)
	p.table[g][position] = to.disk.Num
	p.count(g, to, 1)
	if to.disk.Spare > 0 && !slices.Contains(p.old[g], to.disk.Num) {
		if to.disk.Spare--; to.disk.Spare == 0 {
			p.close(to)
		}
	}
}

// close takes a disk that has become full out of what the nodes above it count.
func (p *reassigner) close(leaf *node) {
	leaf.disk.Closed, leaf.open = true, 0
	for n := leaf.up; n != nil; n = n.up {
		n.open--
		p.load[n].positions -= p.load[leaf].positions
		p.load[n].target -= p.load[leaf].target
	}
}

// vacate fills the seats of disks that are gone.
func (p *reassigner) vacate() {
	for g, row := range p.table {
		var filled []int
		for i, d := range row {
			if p.leaf[d] != nil || p.pinned(ashlar.GroupID(g), i) {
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

// swap exchanges the disks of seats that were filled one after the other where the
// group's order is better for it.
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

// spread moves pieces of groups that breach the zone rule, as long as that helps. It tries
// only the positions that are likely to.
func (p *reassigner) spread() {
	for g := range p.table {
		p.spreadGroup(g, p.likelyHelps)
	}
}

// spreadRest tries every position of the groups that still have too many pieces in one place,
// and reports whether any moved. It is the last step, because it is slower than spread and
// levelling removes most of these violations with moves that are needed anyway.
func (p *reassigner) spreadRest() (moved bool) {
	for g, row := range p.table {
		if have := p.breaches(row); have >= costRack {
			p.spreadGroup(g, func([]topology.DiskNum, int, int) bool { return true })
			moved = moved || p.breaches(row) < have
		}
	}
	return moved
}

// spreadGroup makes the best move among the positions that try accepts, until none helps.
func (p *reassigner) spreadGroup(g int, try func(row []topology.DiskNum, position, have int) bool) {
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

// successor returns the best disk for a seat, whoever has it now, and what the
// group breaches with it.
func (p *reassigner) successor(g, position int) (*node, int) {
	row := slices.Clone(p.table[g])
	before := row[position]
	row[position] = noDisk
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

// noDisk is the number of a seat that nobody has.
const noDisk = ^topology.DiskNum(0)

// inZone returns the emptiest disk of a zone that the group does not use, in the
// rack and on the host that the caps favour.
func (p *reassigner) inZone(g int, zone *node, row []topology.DiskNum) *node {
	var at, openAt [ashlar.PiecesMax]*node
	in, open := at[:0], openAt[:0]
	for _, d := range row {
		if l := p.leaf[d]; l != nil && l.up.up.up == zone {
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
		bestOver := false
		for _, k := range n.kids {
			used := usedOf(in, k)
			if usedOf(open, k) >= k.open {
				continue // none of its disks takes a piece
			}
			excess := k.level == levelRack && used >= rule.rack[pieces][k] || k.level == levelHost && used >= rule.host[pieces]
			if best == nil || bestOver && !excess || excess == bestOver && p.emptier(g, k, best) {
				best, bestOver = k, excess
			}
		}
		if best == nil {
			return nil
		}
		n = best
	}
	return n
}

// usedOf counts the leaves that are below a node, or are it.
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

// emptier reports whether a holds less of its target than b; the draw decides
// between equals.
func (p *reassigner) emptier(g int, a, b *node) bool {
	x, y := float64(p.load[a].positions)/p.load[a].target, float64(p.load[b].positions)/p.load[b].target
	return x < y || x == y && a.luck(g) > b.luck(g)
}

// changes compares the tables.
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
