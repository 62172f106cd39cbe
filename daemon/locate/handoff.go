package locate

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"ashlar"
	"ashlar/placement/topology"
)

// Handoffs chooses the handoff disks of one stripe. It returns only live disks without a position of the stripe,
// and each only once. It belongs to one goroutine.
type Handoffs struct {
	m         *topology.Map
	id        ashlar.StripeID
	code      ashlar.Code
	positions []topology.DiskNum
	// lasting is positions, with the handoff disks in the place of the full ones.
	lasting []topology.DiskNum
	taken   map[topology.DiskNum]bool
}

// NewHandoffs returns the choice under a formed map.
func NewHandoffs(m *topology.Map, id ashlar.StripeID, code ashlar.Code) *Handoffs {
	_, g := m.Group(id)
	h := &Handoffs{m: m, id: id, code: code, positions: g.Disks[:min(len(g.Disks), code.Pieces())], taken: map[topology.DiskNum]bool{}}
	h.lasting = slices.Clone(h.positions)
	for _, n := range h.positions {
		h.taken[n] = true
	}
	return h
}

// Holds records that a handoff disk has piece i, and will keep it.
func (h *Handoffs) Holds(n topology.DiskNum, i int) {
	h.taken[n] = true
	if i < len(h.lasting) {
		h.lasting[i] = n
	}
}

// Next returns a disk for a piece whose position is offline. The holders have the stripe's other pieces.
func (h *Handoffs) Next(holders []topology.DiskNum) (topology.DiskNum, bool) {
	return h.choose(holders, false, func(topology.DiskNum) bool { return true })
}

// InsteadOfFull returns a disk for piece i, whose position is full. The piece may stay there for months, so
// the stripe must survive as many lost drives, machines and zones as at its positions.
func (h *Handoffs) InsteadOfFull(i int) (topology.DiskNum, bool) {
	if i >= len(h.lasting) {
		return 0, false
	}
	return h.hold(i, h.suits(i))
}

// Anywhere is InsteadOfFull for an acknowledged stripe that no disk suits. Any further piece protects it from
// one more lost disk.
func (h *Handoffs) Anywhere(i int) (topology.DiskNum, bool) {
	if i >= len(h.lasting) {
		return 0, false
	}
	return h.hold(i, func(topology.DiskNum) bool { return true })
}

func (h *Handoffs) hold(i int, suits func(topology.DiskNum) bool) (topology.DiskNum, bool) {
	n, found := h.choose(h.others(i), true, suits)
	if found {
		h.Holds(n, i)
	}
	return n, found
}

// others returns the disks of all pieces but piece i.
func (h *Handoffs) others(i int) []topology.DiskNum {
	return slices.Delete(slices.Clone(h.lasting), i, i+1)
}

// suits returns the test whether piece i keeps the stripe's spread on a disk.
func (h *Handoffs) suits(i int) func(topology.DiskNum) bool {
	others, with := append(h.others(i), h.positions...), slices.Clone(h.lasting)
	byHost := map[ashlar.HostID]bool{} // for the disks that share no drive with the others
	return func(n topology.DiskNum) bool {
		host := h.m.Disks[n].Host
		with[i] = n
		switch suits, known := byHost[host]; {
		case sharing(n, others, h.m.SameDrive) > 0:
			return h.m.SpreadsAsWell(h.code, with, h.positions)
		case known:
			return suits
		}
		byHost[host] = h.m.SpreadsAsWell(h.code, with, h.positions)
		return byHost[host]
	}
}

// sharing counts the holders that fail together with a disk.
func sharing(n topology.DiskNum, holders []topology.DiskNum, together func(a, b topology.DiskNum) bool) (count uint64) {
	for _, holder := range holders {
		if together(n, holder) {
			count++
		}
	}
	return count
}

// ClaimSpare reports whether a live disk with space would suit piece i. Such a disk counts for only one piece.
// Most writes ask, so it takes the first, and begins beside the position, where one is likeliest.
func (h *Handoffs) ClaimSpare(i int, hasSpace func(topology.DiskNum) bool) bool {
	if i >= len(h.lasting) {
		return false
	}
	m, position := h.m, h.lasting[i]
	var suits func(topology.DiskNum) bool
	for step := range len(m.Disks) {
		n := topology.DiskNum((int(position) + step) % len(m.Disks))
		if h.taken[n] || m.Disks[n].Drain || !m.Live(n) || !hasSpace(n) {
			continue
		}
		beside := m.Disks[n].Host == m.Disks[position].Host && sharing(n, h.lasting, m.SameDrive)+sharing(n, h.positions, m.SameDrive) == 0
		if !beside && suits == nil {
			suits = h.suits(i)
		}
		if beside || suits(n) {
			h.Holds(n, i)
			return true
		}
	}
	return false
}

// ClaimUnavailable is for a piece that InsteadOfFull has no disk for. It reports whether a disk with space would
// suit piece i, if it were not offline or taken during an outage. Such a disk counts for only one piece.
func (h *Handoffs) ClaimUnavailable(i int, hasSpace func(topology.DiskNum) bool) bool {
	if i >= len(h.lasting) {
		return false
	}
	others, suits := h.others(i), h.suits(i)
	for num := range h.m.Disks {
		n, d := topology.DiskNum(num), &h.m.Disks[num]
		host := h.m.Host(d.Host)
		leaving := d.Drain || d.State == topology.DiskOut || host == nil || host.State == topology.HostOut
		if leaving || !hasSpace(n) || slices.Contains(h.positions, n) || slices.Contains(others, n) {
			continue
		}
		if suits(n) {
			h.Holds(n, i)
			return true
		}
	}
	return false
}

// choose prefers the machine, then the drive, host and zone with the fewest holders. Among equals, nearly full disks
// come last, and the stripe's id decides, so that all disks get their share. Disks of another medium come after those,
// and draining, slow or failing ones last.
//
// With spaceFirst, nearly full disks come after all others that work: each takes seconds to reject a piece, and a write
// has no time to try them all. The placement group then decides among equals, so that its stripes lie on the same disks,
// and repair can watch one of them for all.
func (h *Handoffs) choose(holders []topology.DiskNum, spaceFirst bool, suits func(topology.DiskNum) bool) (best topology.DiskNum, found bool) {
	m, machines, hosts, zones := h.m, map[ashlar.HostID]uint64{}, map[ashlar.HostID]uint64{}, map[string]uint64{}
	for _, n := range holders {
		hosts[m.Disks[n].Host]++
		zones[m.Zone(n)]++
	}
	group, _ := m.Group(h.id)
	medium := m.Table(m.TableOf(group)).Medium
	rank := h.id
	if spaceFirst {
		rank = ashlar.StripeID{}
		binary.BigEndian.PutUint64(rank[:], uint64(group))
	}
	var least [8]uint64
	for i := range m.Disks {
		n, d := topology.DiskNum(i), &m.Disks[i]
		if h.taken[n] || !m.Live(n) {
			continue
		}
		if _, known := machines[d.Host]; !known {
			machines[d.Host] = sharing(n, holders, m.SameMachine)
		}
		cost := [8]uint64{0, 0, machines[d.Host], 0, hosts[d.Host], zones[m.Zone(n)], 0, order(rank, d.ID)}
		if machines[d.Host] > 0 {
			cost[3] = sharing(n, holders, m.SameDrive)
		}
		if d.Drain || d.LastResort {
			cost[0] = 2
		} else if spaceFirst && d.NearlyFull {
			cost[0] = 1
		}
		if cost[0] < 2 && !medium.Accepts(d.Medium) {
			cost[1] = 1
		}
		if d.NearlyFull {
			cost[6] = 1
		}
		if (!found || slices.Compare(cost[:], least[:]) < 0) && suits(n) {
			best, least, found = n, cost, true
		}
	}
	if !found {
		return 0, false
	}
	if m.Disks[best].Drain {
		if emptied := m.Emptied(); emptied[best] {
			maps.Copy(h.taken, emptied) // a disk that is safe to pull must stay empty
			return h.choose(holders, spaceFirst, suits)
		}
	}
	h.taken[best] = true
	return best, true
}

// order ranks the disks pseudo-randomly, and differently for each id.
func order(s ashlar.StripeID, d ashlar.DiskID) uint64 {
	var b [len(s) + len(d)]byte
	copy(b[copy(b[:], s[:]):], d[:])
	return xxhash.Sum64(b[:])
}
