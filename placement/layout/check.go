package layout

import (
	"fmt"
	"slices"
	"sync"

	"ashlar"
	"ashlar/placement/topology"
)

// Violation is one breach of the rules of placement.
type Violation struct {
	Group ashlar.GroupID
	Rule  string // width, twice, zone, host, rack, order, medium
	What  string
}

func (v Violation) String() string {
	return fmt.Sprintf("group %d: %s: %s", v.Group, v.Rule, v.What)
}

// Check verifies every group of the map against the zone rule and returns what
// it breaks; nothing for a map that is not formed. The caps are those of the
// disks that the table itself uses, so that disks which came later and hold
// nothing yet are no reproach. A group also passes if it keeps the rule with those
// disks counted, as Build and Rebalance count them: their weight can allow a rack
// one more piece, and no plan would move that piece.
func Check(m *topology.Map) (all []Violation) {
	for t := range m.TableCount() {
		c := newChecker(m.View(t), m.Table(t).Medium)
		for g := range c.m.Groups {
			c.medium(ashlar.GroupID(g), m.Table(t))
			c.group(ashlar.GroupID(g))
		}
		for _, v := range c.found {
			v.Group += ashlar.GroupID(t * m.TableLen())
			all = append(all, v)
		}
	}
	return all
}

// medium checks that the disks of a group have the medium of its table.
func (c *checker) medium(g ashlar.GroupID, t topology.Table) {
	for _, n := range c.m.Groups[g].Disks {
		if t.Medium != topology.MediumAny && int(n) < len(c.m.Disks) && c.m.Disks[n].Medium != t.Medium {
			c.report(g, "medium", "class %s wants %v, and disk %s is not one", t.Class, t.Medium, c.m.Disks[n].Name)
			return
		}
	}
}

type checker struct {
	judge
	withUnused func() *judge // also knows the disks that the table could use; built on demand
	m          *topology.Map
	width      int
	found      []Violation
}

func newChecker(m *topology.Map, medium topology.Medium) *checker {
	used := make([]bool, len(m.Disks))
	for _, g := range m.Groups {
		for _, n := range g.Disks {
			if int(n) < len(used) {
				used[n] = true
			}
		}
	}
	var disks []Disk
	for i := range used {
		n, d := topology.DiskNum(i), &m.Disks[i]
		if h := m.Host(d.Host); used[i] && h != nil {
			disks = append(disks, Disk{Num: n, ID: d.ID, Zone: h.Zone, Rack: h.Rack, Host: h.ID, Weight: max(d.Bytes, 1)})
		}
	}
	width := m.Table(0).Width()
	withUnused := sync.OnceValue(func() *judge {
		unused := slices.DeleteFunc(OfMedium(m, Disks(m), medium), func(d Disk) bool { return used[d.Num] || m.Disks[d.Num].Drain })
		j := newJudge(grow(slices.Concat(disks, unused)), width)
		return &j
	})
	return &checker{judge: newJudge(grow(disks), width), withUnused: withUnused, m: m, width: width}
}

func (n *node) walk(fn func(*node)) {
	fn(n)
	for _, k := range n.kids {
		k.walk(fn)
	}
}

func (c *checker) report(g ashlar.GroupID, rule, format string, args ...any) {
	c.found = append(c.found, Violation{Group: g, Rule: rule, What: fmt.Sprintf(format, args...)})
}

func (c *checker) group(g ashlar.GroupID) {
	disks := c.m.Groups[g].Disks
	if len(disks) != c.width {
		c.report(g, "width", "%d disks, want %d", len(disks), c.width)
	} else if c.breaches(disks) == 0 || c.withUnused().breaches(disks) == 0 {
		return
	}
	count := map[*node]int{} // pieces below a node
	for _, n := range disks {
		leaf := c.leaf[n]
		if leaf == nil {
			c.report(g, "width", "there is no disk %d", n)
			continue
		}
		for at := leaf; at != nil; at = at.up {
			count[at]++
		}
		if count[leaf] > 1 {
			c.report(g, "twice", "disk %s", c.m.Disks[n].Name)
		}
	}
	for at, n := range count {
		if at.level == levelZone {
			c.zone(g, at, n, count)
		}
	}
	c.order(g, count)
}

// zone checks the pieces of one group in one zone.
func (c *checker) zone(g ashlar.GroupID, zone *node, pieces int, count map[*node]int) {
	if limit := c.rules[zone].most; pieces > limit {
		c.report(g, "zone", "%d pieces in one zone, want at most %d", pieces, limit)
	}
	perHost := zone.perHost(pieces)
	for i, limit := range zone.caps(pieces) {
		rack := zone.kids[i]
		if count[rack] > limit {
			c.report(g, "rack", "%d pieces in one rack, want at most %d", count[rack], limit)
		}
		for _, h := range rack.kids {
			if count[h] > perHost {
				c.report(g, "host", "%d pieces on one host, want at most %d", count[h], perHost)
			}
		}
	}
}

// order checks that no zone is used again before every zone that still has
// pieces was used as often.
func (c *checker) order(g ashlar.GroupID, count map[*node]int) {
	used := map[*node]int{}
	for i, n := range c.m.Groups[g].Disks {
		leaf := c.leaf[n]
		if leaf == nil {
			continue
		}
		zone := leaf.up.up.up
		for other, pieces := range count {
			if other.level == levelZone && used[other] < pieces && used[other] < used[zone] {
				c.report(g, "order", "position %d returns to a zone too early", i)
				return
			}
		}
		used[zone]++
	}
}
