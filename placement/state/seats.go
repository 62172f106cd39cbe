package state

import (
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Seats that move.
//
// The seat of a piece is given to another disk when its disk is given up, is to be
// emptied, or when a plan says so. The map then names the disk before (topology.Fill)
// until the successor has everything:
//
//	given up ──► successor is filled: what the disk before has is copied, the rest is
//	    │        made from the other pieces of each stripe
//	    │                    │ the hosts concerned say that nothing is left
//	    │                    ▼
//	    │        the Fill ends, and the disk before may free its pieces
//	    └── the disk is back before that: it gets the seat again, and what its successor
//	        took meanwhile is brought to it
//
// A position is filled when the previous disk, if it is up, has copied what it had, and every
// host with a disk of the placement group has compared the position with its own stripes.
// The previous disk alone cannot know: it lacks what was written to a target that died.
//
// Hosts and members of a release that knows no moving seats would lose what the map says
// of them. While there are any, nothing moves, and while something moves such hosts are rejected.

// replanAfter lies between two attempts to find successors where there were none.
const replanAfter = 10 * time.Second

// seats is what the machine remembers of seats that move.
type seats struct {
	failedSince map[ashlar.DiskID]time.Time
	older       []string // members of the quorum that know no moving seats
	// without successor were so many seats at the last attempt, and why.
	unplaced int
	why      string
	tried    time.Time
	// returned: a host or disk that was given up is back, and groups may lie closer than
	// they must.
	returned bool
}

// Older names the members of the quorum that would lose what the map says of seats that
// move.
func (s *Machine) Older(members []string) { s.seats.older = members }

// tendSeats looks after the seats of disks that are gone or are to be emptied.
func (s *Machine) tendSeats(now time.Time) {
	if !s.Map().Formed() {
		return
	}
	s.markFailedDisksOut(now)
	if s.olderService() != "" {
		return
	}
	s.endFills()
	s.closeGaps()
	s.returnPositions()
	s.vacate(now)
	s.restoreZoneRule(now)
}

// mixed says who is of a release that knows no moving seats; empty: nobody.
func (s *Machine) olderService() string {
	if len(s.seats.older) > 0 {
		return fmt.Sprintf("%s of the placement quorum", s.seats.older[0])
	}
	for _, h := range s.Map().Hosts {
		if mem := s.heard[h.ID]; h.State == topology.HostUp && (mem == nil || mem.moves == nil) {
			return h.Name
		}
	}
	return ""
}

// indexingMax is twice what a full hard disk takes to rebuild its index.
const indexingMax = time.Hour

// giveUpDisks ends the grace of disks that failed on hosts that are up. Where most disks
// of a host failed the cause is likely one that they share, and they get that of a host.
func (s *Machine) markFailedDisksOut(now time.Time) {
	all, failed := map[ashlar.HostID]int{}, map[ashlar.HostID]int{}
	for _, d := range s.Map().Disks {
		all[d.Host]++
		failed[d.Host] += one(d.State == topology.DiskFailed)
	}
	for i := range s.Map().Disks {
		d := s.Map().Disks[i]
		h := s.Map().Host(d.Host)
		if d.State != topology.DiskFailed || h == nil || h.State != topology.HostUp || inMaintenance(h, now) {
			continue
		}
		grace := s.Map().Settings.OutAfter
		if n := failed[d.Host]; n == 1 || 2*n <= all[d.Host] {
			grace = s.Map().Settings.DiskOutAfter()
		}
		if s.reports[d.ID].Indexing {
			grace = max(grace, indexingMax)
		}
		from := s.listening
		if t := s.seats.failedSince[d.ID]; t.After(from) {
			from = t
		}
		if now.Sub(from) > grace {
			s.setDiskState(now, i, topology.DiskOut)
		}
	}
}

// Gone reports whether a disk is given up.
func Gone(m *topology.Map, n topology.DiskNum) bool {
	d := &m.Disks[n]
	h := m.Host(d.Host)
	return d.State == topology.DiskOut || h == nil || h.State == topology.HostOut
}

// giveBack returns positions that are not filled yet to their previous disks, if these were
// marked out and are back, or if the new disks are to be emptied themselves.
func (s *Machine) returnPositions() {
	for g := range s.Map().Groups {
		for i := range s.Map().Groups[g].Fills {
			m := s.Map()
			f := m.Groups[g].Fills[i]
			if (f.Lost || m.Disks[m.Groups[g].Disks[f.Position]].Drain) && m.Live(f.From) && !m.Disks[f.From].Drain {
				s.reverseFill(g, i)
			}
		}
	}
}

// reverse turns fill i of a group round: the previous disk has the position again, and gets
// what was written to the other one meanwhile.
func (s *Machine) reverseFill(g, i int) {
	f := s.Map().Groups[g].Fills[i]
	if slices.Contains(s.Map().Groups[g].Disks, f.From) {
		return // it has another position of the group by now
	}
	group, epoch := &s.edit().Groups[g], s.nextEpoch()
	successor := group.Disks[f.Position]
	group.Disks[f.Position] = f.From
	group.Fills[i] = topology.Fill{Position: f.Position, From: successor, Since: epoch, Gap: f.Gap}
	group.Moved = epoch
}

// stopDrain returns the positions that are still being filled from disks. A disk that is
// offline gets them when it is back, unless they were rebuilt by then.
func (s *Machine) stopDrain(disks map[topology.DiskNum]bool) {
	for g := range s.Map().Groups {
		for i := range s.Map().Groups[g].Fills {
			switch f := s.Map().Groups[g].Fills[i]; {
			case !disks[f.From]:
			case s.Map().Live(f.From):
				s.reverseFill(g, i)
			case !f.Lost:
				s.edit().Groups[g].Fills[i].Lost = true
			}
		}
	}
}

// vacate finds successors for the seats of disks that are given up or to be emptied.
func (s *Machine) vacate(now time.Time) {
	m := s.Map()
	leaving := make([]bool, len(m.Disks))
	anyLeaving := false
	for i := range m.Disks {
		leaving[i] = m.Disks[i].Drain || Gone(m, topology.DiskNum(i))
		anyLeaving = anyLeaving || leaving[i]
	}
	if !anyLeaving {
		s.seats.unplaced = 0
		return
	}
	unplaced := 0
	for g := range m.Groups {
		for i, n := range m.Groups[g].Disks {
			unplaced += one(leaving[n] && !s.pinned(ashlar.GroupID(g), i))
		}
	}
	if unplaced == 0 || s.seats.unplaced > 0 && now.Sub(s.seats.tried) < replanAfter {
		return
	}
	s.seats.tried = now
	changes, err := Vacate(m, s.Places(), s.pinned)
	s.reassign(changes)
	s.seats.unplaced, s.seats.why = unplaced-len(changes), "no other disk is up, outside their group, and has the free space"
	if err != nil {
		s.seats.why = Reason(err)
	}
}

// mend brings groups back to the zone rule that had to leave it while a host was out. What
// is new in the cluster waits for a plan.
func (s *Machine) restoreZoneRule(now time.Time) {
	m := s.Map()
	if !s.seats.returned || m.Filling() || now.Sub(s.seats.tried) < replanAfter {
		return
	}
	s.seats.returned, s.seats.tried = false, now
	changes, _ := eachTable(m, s.Places(), s.pinned, placesOf, layout.MendExcept) // vacate reports a table with too few disks
	s.reassign(changes)
}

// pinned reports whether a seat must stay where it is: it is being filled, and its disk is
// not given up.
func (s *Machine) pinned(g ashlar.GroupID, position int) bool { return Pinned(s.Map())(g, position) }

// Pinned tells the seats of a map that must stay where they are.
func Pinned(m *topology.Map) layout.Pinned {
	return func(g ashlar.GroupID, position int) bool {
		group := &m.Groups[g]
		return group.Fill(position) != nil && !Gone(m, group.Disks[position])
	}
}

// FullShare of a disk's capacity in use, in percent, is where it takes no more seats.
const FullShare = 90

// Places lists the disks that may have seats. Those that do not answer now, and those
// that are nearly full, keep what they have and get nothing. No disk gets more than fits.
func (s *Machine) Places() []layout.Disk {
	m := s.Map()
	used := func(n topology.DiskNum) uint64 { return s.reports[m.Disks[n].ID].Used }
	all, u := Places(m, used), Project(m, used)
	for i := range all {
		d := &all[i]
		position := u.PositionOn(m.Disks[d.Num].Medium)
		if position == 0 || d.Closed {
			continue
		}
		limit := m.Disks[d.Num].Bytes / 100 * FullShare
		d.Spare = int((limit - min(limit, u.Bytes[d.Num])) / position)
		d.Closed = d.Spare == 0
	}
	return all
}

// Places is the same for a map and the bytes in use on its disks.
func Places(m *topology.Map, used func(topology.DiskNum) uint64) []layout.Disk {
	all := layout.Disks(m)
	all = slices.DeleteFunc(all, func(d layout.Disk) bool { return m.Disks[d.Num].Drain })
	for i := range all {
		n := all[i].Num
		all[i].Closed = !m.Live(n) || used(n) > m.Disks[n].Bytes/100*FullShare
	}
	return all
}

// Table lists the disks of each group.
func Table(m *topology.Map) [][]topology.DiskNum {
	rows := make([][]topology.DiskNum, len(m.Groups))
	for g := range m.Groups {
		rows[g] = m.Groups[g].Disks
	}
	return rows
}

// give hands seats to other disks.
func (s *Machine) reassign(changes []layout.Change) {
	if len(changes) == 0 {
		return
	}
	m, epoch := s.edit(), s.nextEpoch()
	for _, c := range changes {
		g := &m.Groups[c.Group]
		g.Disks[c.Position], g.Moved = c.To, epoch
		next := topology.Fill{Position: uint8(c.Position), From: c.From, Since: epoch, Lost: Gone(m, c.From)}
		if f := g.Fill(c.Position); f != nil {
			// The successor is gone before it had everything: the disk before it had more.
			f.Since, f.Gap = epoch, true
			continue
		}
		at, _ := slices.BinarySearchFunc(g.Fills, next.Position, func(f topology.Fill, p uint8) int { return int(f.Position) - int(p) })
		g.Fills = slices.Insert(g.Fills, at, next)
	}
}

// endFills takes out the seats of which those who know say that they are filled.
func (s *Machine) endFills() {
	reporters := map[health.Filled][]ashlar.HostID{}
	for _, h := range s.Map().Hosts {
		if mem := s.heard[h.ID]; h.State == topology.HostUp && mem != nil && mem.moves != nil {
			for _, f := range mem.moves.Filled {
				reporters[f] = append(reporters[f], h.ID)
			}
		}
	}
	for f, hosts := range reporters {
		if int(f.Group) >= len(s.Map().Groups) {
			continue
		}
		g := &s.Map().Groups[f.Group]
		if fill := g.Fill(int(f.Position)); fill == nil || fill.Since != f.Since || !s.filled(f, fill, hosts) || !s.confirmed(f, fill) {
			continue
		}
		g = &s.edit().Groups[f.Group]
		g.Fills = slices.DeleteFunc(g.Fills, func(x topology.Fill) bool { return x.Position == f.Position })
	}
}

// filled reports whether a position has everything. Hosts are those that report it as filled.
func (s *Machine) filled(key health.Filled, f *topology.Fill, hosts []ashlar.HostID) bool {
	m := s.Map()
	g := &m.Groups[key.Group]
	if to := g.Disks[f.Position]; !m.Live(to) || m.Disks[to].Doubt != 0 {
		return false
	}
	from := &m.Disks[f.From]
	if m.Live(f.From) && !slices.Contains(hosts, from.Host) {
		return false
	}
	return s.comparedByAll(key, func(n topology.DiskNum) bool {
		return !slices.Contains(g.Disks, n) || m.Live(f.From) && from.Doubt == 0 || slices.Contains(hosts, m.Disks[n].Host)
	})
}

// closeGaps notes the positions that lack only what their previous disk has.
func (s *Machine) closeGaps() {
	for g := range s.Map().Groups {
		for i, f := range s.Map().Groups[g].Fills {
			key := health.Filled{Group: ashlar.GroupID(g), Position: f.Position, Since: f.Since}
			if f.Gap && s.Map().Live(s.Map().Groups[g].Disks[f.Position]) && s.comparedByAll(key, func(topology.DiskNum) bool { return false }) {
				s.edit().Groups[g].Fills[i].Gap = false
			}
		}
	}
}

// comparedByAll reports whether the hosts of a group's live disks have compared a position with
// their stripes. Older decides for a disk whose host runs a release that does not report that.
func (s *Machine) comparedByAll(key health.Filled, older func(topology.DiskNum) bool) bool {
	m := s.Map()
	for _, n := range m.Groups[key.Group].Holders() {
		if !m.Live(n) {
			continue
		}
		switch mem := s.heard[m.Disks[n].Host]; {
		case mem == nil || mem.moves == nil:
			return false
		case mem.moves.Compares:
			// A comparison from before a disk came or went may have relied on that disk.
			if mem.moves.ComparedAt < s.stirred || !mem.compared(key) {
				return false
			}
		case !older(n):
			return false
		}
	}
	return true
}

// compared reports whether the host has compared a position with its own stripes.
func (h *heard) compared(key health.Filled) bool {
	if h.comparedOf != h.moves {
		h.comparedOf, h.comparedSet = h.moves, make(map[health.Filled]bool, len(h.moves.Compared))
		for _, f := range h.moves.Compared {
			h.comparedSet[f] = true
		}
	}
	return h.comparedSet[key]
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
