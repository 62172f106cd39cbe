package state

import (
	"cmp"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Reassigning positions to other disks.
//
// Position i of a placement group names the disk that holds piece i of the group's stripes. It gets
// another disk when its disk is marked out or drained, or when an operator applies a plan. The map
// names the new disk at once, so that new writes go there. A topology.Fill keeps the previous disk
// in the map until the new one has all pieces:
//
//	reassigned ──► the new disk is filled: what the previous disk has is copied,
//	    │          and the rest is rebuilt from the other pieces of each stripe
//	    │                    │ the hosts report that nothing is left
//	    │                    ▼
//	    │          the Fill ends, and the previous disk may free its pieces
//	    └── a disk that was marked out is back before that: it gets the position again,
//	        and is filled with what was written to the new disk meanwhile
//
// A position is filled when the previous disk, if it is up, has copied what it had, and every
// host with a disk of the placement group has compared the position with its own stripes.
// The previous disk alone cannot know: it lacks what was written to a target that died.
//
// Hosts and members of a release without Fills would drop them from the map. So nothing moves while
// one of those runs, and such hosts are rejected while something moves.

// replanAfter is the pause between two searches for new disks, after one that did not find enough.
const replanAfter = 10 * time.Second

// zoneRulePause is the pause after an attempt to restore the zone rule that has left work.
const zoneRulePause = time.Minute

// seats is the machine's state for reassigning positions. None of it is in the map.
type seats struct {
	failedSince map[ashlar.DiskID]time.Time
	// unplaced is the number of positions that found no new disk at the last attempt. why is the
	// reason, and tried the time of that attempt.
	unplaced int
	why      string
	tried    time.Time
	// zoneRuleAfter is the earliest time of the next attempt to restore the zone rule.
	zoneRuleAfter time.Time
	// zoneRuleTried are the disks that could take positions at the attempts since a position last moved.
	zoneRuleTried map[topology.DiskNum]bool
	// vacating and restoring are the passes that continue at the next tick, or nil.
	vacating  *vacatePass
	restoring *zoneRulePass
}

// vacatePass is one attempt of vacate.
type vacatePass struct {
	pass
	unplaced int   // positions of its portions that found no new disk
	err      error // the first error of its portions
}

// zoneRulePass is one attempt of restoreZoneRule.
type zoneRulePass struct {
	pass
	groups   int                // how many the map had at its start
	returned []topology.DiskNum // the disks that had returned by then
	hindered bool               // a portion has left work
}

// tendSeats runs on each tick on which data may move. It marks failed disks out, ends complete Fills, and then
// reassigns the positions that need another disk.
func (s *Machine) tendSeats(now time.Time) {
	if !s.Map().Formed() {
		return
	}
	s.markFailedDisksOut(now)
	s.replaceNamesakes()
	s.dismissPulled()
	if s.unheardHost() != "" {
		return
	}
	s.endFills()
	s.closeGaps()
	s.returnPositions()
	s.vacate(now)
	s.drainFailing(now)
	s.restoreZoneRule(now)
}

// unheardHost names a host that is up and has not reported its moves to this leader, or nothing.
func (s *Machine) unheardHost() string {
	for _, h := range s.Map().Hosts {
		if mem := s.heard[h.ID]; h.State == topology.HostUp && (mem == nil || mem.moves == nil) {
			return h.Name
		}
	}
	return ""
}

// indexingMax is twice what a full hard disk takes to rebuild its index.
const indexingMax = time.Hour

// markFailedDisksOut marks the failed disks of online hosts out when their grace period has ended. If
// several disks of a host have failed, and more than half, they probably share a cause such as a
// controller. They then get the grace period of a host.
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

// Gone reports whether a disk or its host is marked out, or its host was removed.
func Gone(m *topology.Map, n topology.DiskNum) bool {
	d := &m.Disks[n]
	h := m.Host(d.Host)
	return d.State == topology.DiskOut || h == nil || h.State == topology.HostOut
}

// returnPositions gives positions that are not filled yet back to their previous disks, if those were
// marked out and are back, or if the new disks are being drained themselves.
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

// reverseFill reverses Fill i of group g: the previous disk has the position again, and gets what was
// written to the other one meanwhile.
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

// leavingDisks reports, by disk number, whether a disk is marked out or being drained.
func leavingDisks(m *topology.Map) []bool {
	leaving := make([]bool, len(m.Disks))
	for i := range m.Disks {
		leaving[i] = m.Disks[i].Drain || Gone(m, topology.DiskNum(i))
	}
	return leaving
}

// vacate finds new disks for the positions of disks that are marked out or being drained, for one
// portion of the groups (pass.go).
func (s *Machine) vacate(now time.Time) {
	m := s.Map()
	leaving := leavingDisks(m)
	p := s.seats.vacating
	s.seats.vacating = nil
	if !slices.Contains(leaving, true) {
		s.seats.unplaced = 0
		return
	}
	toMove := make([]int, len(m.Groups))
	for g := range m.Groups {
		for i, n := range m.Groups[g].Disks {
			toMove[g] += one(leaving[n] && !s.pinned(ashlar.GroupID(g), i))
		}
	}
	if slices.Max(toMove) == 0 {
		s.seats.unplaced = 0
		return
	}
	if p == nil && s.seats.unplaced > 0 && now.Sub(s.seats.tried) < replanAfter {
		return
	}
	if p == nil || int(p.end) >= len(m.Groups) {
		p = &vacatePass{}
	}
	s.seats.tried = now
	last := p.advance(m, vacateSpeedup*s.portionWork(), func(g ashlar.GroupID) bool { return toMove[g] > 0 })
	changes, err := vacateWhatFits(m, p.limit(s.Places()), p.pinOthers(s.pinned))
	if s.reclaimForRebuild(changes, &p.pass) {
		return // the next tick starts a pass with those disks
	}
	s.reassign(changes)
	p.spend(changes)
	for _, n := range toMove[p.first:p.end] {
		p.unplaced += n
	}
	p.unplaced, p.err = p.unplaced-len(changes), cmp.Or(p.err, err)
	if !last {
		s.seats.vacating = p
		return
	}
	s.seats.unplaced, s.seats.why = p.unplaced, "no other disk is up, outside their group, and has the free space"
	if p.err != nil {
		s.seats.why = Reason(p.err)
	}
}

// restoreZoneRule repairs the groups that had to violate the zone rule while a host or disk was out.
// An attempt starts when no position is being filled, and searches one portion of the groups at each
// tick (pass.go). It does not even out the load: that needs a plan.
// It tries again for as long as disks that are full, offline or too few keep it from ending.
// A violation alone does not start it, because one that an operator has caused needs a plan too.
func (s *Machine) restoreZoneRule(now time.Time) {
	m := s.Map()
	returned := returnedDisks(m)
	if len(returned) == 0 || !s.allDisksReported() ||
		now.Sub(s.seats.tried) < replanAfter || now.Before(s.seats.zoneRuleAfter) {
		return
	}
	p := s.seats.restoring
	if p == nil || p.groups != len(m.Groups) {
		p = s.startZoneRulePass(now, returned)
	}
	if p == nil {
		return
	}
	if last := s.restorePortion(p); !last {
		s.seats.restoring = p
		return
	}
	s.seats.restoring, s.seats.tried = nil, now
	if p.hindered {
		s.seats.zoneRuleAfter = now.Add(zoneRulePause)
		return
	}
	s.seats.zoneRuleTried = nil
	for _, n := range returned {
		if _, searched := slices.BinarySearch(p.returned, n); searched {
			s.edit().Disks[n].Returned = false
		}
	}
}

// startZoneRulePass returns a new attempt, or nil if it must wait or could not help.
func (s *Machine) startZoneRulePass(now time.Time, returned []topology.DiskNum) *zoneRulePass {
	s.seats.abandonZoneRulePass()
	if s.Map().Filling() {
		return nil
	}
	if !s.seats.noteOpenDisks(s.Places()) {
		s.seats.zoneRuleAfter = now.Add(zoneRulePause)
		return nil
	}
	return &zoneRulePass{groups: len(s.Map().Groups), returned: returned}
}

// abandonZoneRulePass ends an attempt early, so that it does not count as tried.
func (s *seats) abandonZoneRulePass() {
	if s.restoring != nil {
		s.restoring, s.zoneRuleTried = nil, nil
	}
}

// restorePortion repairs the next portion of the groups, and reports whether it was the last one.
func (s *Machine) restorePortion(p *zoneRulePass) (last bool) {
	m, places := s.Map(), p.limit(s.Places())
	for _, d := range places {
		if d.Closed && p.end > 0 { // the rest of the pass does not try it
			delete(s.seats.zoneRuleTried, d.Num)
		}
	}
	last = p.advance(m, s.portionWork(), violators(m, places))
	pinned := p.pinOthers(s.pinned)
	changes, err := eachTable(m, places, pinned, placesOf, layout.MendExcept) // vacate reports a table with too few disks
	s.reassign(changes)
	p.spend(changes)
	p.hindered = p.hindered || err != nil || s.zoneRuleIsHindered(pinned)
	return last
}

// noteOpenDisks adds to zoneRuleTried, and reports whether an attempt could do more than the earlier ones.
// In a large cluster, a search takes many ticks even if it finds nothing.
func (s *seats) noteOpenDisks(places []layout.Disk) (worthwhile bool) {
	if s.zoneRuleTried == nil {
		s.zoneRuleTried, worthwhile = map[topology.DiskNum]bool{}, true
	}
	for _, d := range places {
		if !d.Closed && !s.zoneRuleTried[d.Num] {
			s.zoneRuleTried[d.Num], worthwhile = true, true
		}
	}
	return worthwhile
}

// zoneRuleIsHindered reports whether more of the zone rule could be restored if all disks were online and had space.
func (s *Machine) zoneRuleIsHindered(pinned layout.Pinned) bool {
	open := s.Places()
	for i := range open {
		open[i].Closed, open[i].Spare = false, 0
	}
	changes, _ := eachTable(s.Map(), open, pinned, placesOf, layout.MendFirst) // the attempt has had the same error
	return len(changes) > 0
}

// leaveZoneRuleToPlan ends the attempts of restoreZoneRule, when a host joins or has another zone or rack.
// They could not tell the violations of that change from those of the outage.
func (s *Machine) leaveZoneRuleToPlan() {
	s.seats.abandonZoneRulePass()
	for i, d := range s.Map().Disks {
		if d.Returned {
			s.edit().Disks[i].Returned = false
		}
	}
}

// markReturned sets Returned for the disks of a host.
func (s *Machine) markReturned(host ashlar.HostID) {
	m := s.edit()
	for i := range m.Disks {
		if m.Disks[i].Host == host {
			m.Disks[i].Returned = true
		}
	}
}

// returnedDisks lists the live disks that have Returned set. One that is offline again can get no
// position, so it keeps the flag until it is back.
func returnedDisks(m *topology.Map) (all []topology.DiskNum) {
	for i := range m.Disks {
		if n := topology.DiskNum(i); m.Disks[n].Returned && m.Live(n) {
			all = append(all, n)
		}
	}
	return all
}

// allDisksReported reports whether every online host has listed its disks. Until then, a full disk
// looks empty to a new leader.
func (s *Machine) allDisksReported() bool {
	return !slices.ContainsFunc(s.Map().Hosts, func(h topology.Host) bool {
		mem := s.heard[h.ID]
		return h.State == topology.HostUp && (mem == nil || !mem.full)
	})
}

// pinned reports whether a position must stay where it is, because it is being filled and its disk is
// not marked out.
func (s *Machine) pinned(g ashlar.GroupID, position int) bool { return Pinned(s.Map())(g, position) }

// Pinned returns a function that reports which positions of a map must stay where they are.
func Pinned(m *topology.Map) layout.Pinned {
	return func(g ashlar.GroupID, position int) bool {
		group := &m.Groups[g]
		return group.Fill(position) != nil && !Gone(m, group.Disks[position])
	}
}

// FullShare is the percentage of a disk's capacity in use above which it gets no more positions.
const FullShare = 90

// Places lists the disks that may hold positions. Those that are offline or nearly full are closed:
// they keep what they have and get nothing. No disk gets more than fits.
func (s *Machine) Places() []layout.Disk { return s.placesUpTo(s.Map(), fullLimit) }

func fullLimit(d *topology.Disk) uint64 { return d.Bytes / 100 * FullShare }

// placesUpTo is Places for a map, and a limit of the bytes on each disk.
func (s *Machine) placesUpTo(m *topology.Map, limitOf func(*topology.Disk) uint64) []layout.Disk {
	return placesWithin(m, func(n topology.DiskNum) uint64 { return s.reports[m.Disks[n].ID].Used }, limitOf)
}

// PlacesThatFit is Machine.Places for a map, given the bytes in use on each disk.
func PlacesThatFit(m *topology.Map, used func(topology.DiskNum) uint64) []layout.Disk {
	return placesWithin(m, used, fullLimit)
}

func placesWithin(m *topology.Map, used func(topology.DiskNum) uint64, limitOf func(*topology.Disk) uint64) []layout.Disk {
	all, u := Places(m, used), Project(m, used)
	for i := range all {
		d := &all[i]
		position := u.PositionOn(m.Disks[d.Num].Medium)
		if position == 0 || d.Closed {
			continue
		}
		limit := limitOf(&m.Disks[d.Num])
		d.Spare = int((limit - min(limit, u.Bytes[d.Num])) / position)
		d.Closed = d.Spare == 0
	}
	return all
}

// Places lists the disks of a map that may hold positions, given the bytes in use on each. Unlike
// Machine.Places, it does not limit how many more fit on a disk.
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

// reassign applies changes to the map, and starts a Fill for each position. It ends a pass of
// restoreZoneRule, which thus gives way to rebuilds and drains, and continues only after its own changes.
func (s *Machine) reassign(changes []layout.Change) {
	if len(changes) == 0 {
		return
	}
	s.seats.zoneRuleTried, s.seats.restoring = nil, nil
	m, epoch := s.edit(), s.nextEpoch()
	for _, c := range changes {
		g := &m.Groups[c.Group]
		g.Disks[c.Position], g.Moved = c.To, epoch
		next := topology.Fill{Position: uint8(c.Position), From: c.From, Since: epoch, Lost: Gone(m, c.From)}
		if f := g.Fill(c.Position); f != nil {
			// The last target was lost before it was filled. The Fill keeps its source, which has more.
			f.Since, f.Gap = epoch, true
			m.Disks[c.From].LeftGap = true
			continue
		}
		at, _ := slices.BinarySearchFunc(g.Fills, next.Position, func(f topology.Fill, p uint8) int { return int(f.Position) - int(p) })
		g.Fills = slices.Insert(g.Fills, at, next)
	}
}

// endFills removes the Fills of the positions that the hosts report as complete, once a data check has
// confirmed that where one is needed.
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

// closeGaps clears Fill.Gap once all hosts have compared the position. It then lacks only what its
// previous disk has.
func (s *Machine) closeGaps() {
	open := false
	for g := range s.Map().Groups {
		for i, f := range s.Map().Groups[g].Fills {
			key := health.Filled{Group: ashlar.GroupID(g), Position: f.Position, Since: f.Since}
			if f.Gap && s.Map().Live(s.Map().Groups[g].Disks[f.Position]) && s.comparedByAll(key, func(topology.DiskNum) bool { return false }) {
				s.edit().Groups[g].Fills[i].Gap = false
			}
			open = open || s.Map().Groups[g].Fills[i].Gap
		}
	}
	for i, d := range s.Map().Disks {
		if d.LeftGap && !open {
			s.edit().Disks[i].LeftGap = false
		}
	}
}

// comparedByAll reports whether the hosts of a group's readable disks have compared a position with
// their stripes. Older decides for a disk whose host runs a release that does not report that.
func (s *Machine) comparedByAll(key health.Filled, older func(topology.DiskNum) bool) bool {
	m := s.Map()
	for _, n := range m.Groups[key.Group].Holders() {
		if !m.Readable(n) {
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
