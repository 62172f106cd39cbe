package state

import (
	"cmp"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Searching for other disks in portions.
//
// The leader handles no heartbeat during a tick, and a search for all groups of a large cluster takes many
// seconds. So a pass goes through the groups in order, and each tick searches one portion of them and
// reassigns its positions. Only the groups that need a search count, so most passes have a single portion.

const (
	// defaultPortionWork is the work after which a portion ends: that of 1,024 groups with 12 pieces.
	defaultPortionWork = 1024 * 12 * 12 * 12
	// vacateSpeedup is how many times as many groups fit in a portion of vacate. Its search is quicker,
	// because it need not choose the positions that move.
	vacateSpeedup = 4
)

func (s *Machine) portionWork() int { return cmp.Or(s.cfg.PortionWork, defaultPortionWork) }

// searchWork estimates the work of the search for one group. It grows with the cube of the pieces.
func searchWork(g *topology.Group) int { return len(g.Disks) * len(g.Disks) * len(g.Disks) }

// pass is the progress of a search through all groups.
type pass struct {
	first, end ashlar.GroupID // the current portion; end is the first group after it
	// spare is how many more positions the pass may give to each disk. Places alone could offer the same
	// space to every portion, because a disk reports it as free until the data has arrived.
	spare map[topology.DiskNum]int
}

// advance chooses the next portion, and reports whether it is the last one.
func (p *pass) advance(m *topology.Map, workMax int, needsSearch func(ashlar.GroupID) bool) (last bool) {
	p.first = p.end
	for work := 0; int(p.end) < len(m.Groups); p.end++ {
		if !needsSearch(p.end) {
			continue
		}
		if work >= workMax {
			return false
		}
		work += searchWork(&m.Groups[p.end])
	}
	return true
}

// pinOthers extends pinned to all groups outside the portion.
func (p *pass) pinOthers(pinned layout.Pinned) layout.Pinned {
	return func(g ashlar.GroupID, position int) bool { return g < p.first || g >= p.end || pinned(g, position) }
}

// limit lowers the spare positions of places to what the earlier portions have left, and returns that slice.
func (p *pass) limit(places []layout.Disk) []layout.Disk {
	if p.spare == nil {
		p.spare = map[topology.DiskNum]int{}
	}
	for i := range places {
		d := &places[i]
		if d.Spare == 0 { // closed, or without a limit
			continue
		}
		if left, known := p.spare[d.Num]; known {
			d.Spare = min(d.Spare, left)
			d.Closed = d.Spare == 0
		} else {
			p.spare[d.Num] = d.Spare
		}
	}
	return places
}

// spend records the positions that a portion has given to each disk.
func (p *pass) spend(changes []layout.Change) {
	for _, c := range changes {
		if p.spare[c.To] > 0 {
			p.spare[c.To]--
		}
	}
}
