package state

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// The automatic drain of failing disks.
//
// A failing disk is better than none. So the leader drains it only if healthy disks can take all its
// positions, and ends that drain as soon as writes or a rebuild need the disk. It never ends a drain
// of the operator, and does not repeat one that the operator has cancelled.

const (
	// failingAfter is how long a disk must be reported as failing. A daemon's reports from before it has
	// seen "ashlar disk clear" then start no drain.
	failingAfter = 10 * time.Second
	// autoDrainShare is the percentage up to which an automatic drain may fill a disk. It is below NEARFULL.
	autoDrainShare = 80
)

// failing is what the machine knows of the failing disks that it has not drained.
type failing struct {
	disks map[ashlar.DiskID]undrained
	// rejected is when a drain was last found impossible. In a large cluster that takes seconds.
	rejected time.Time
}

type undrained struct {
	since time.Time // of the first report, or the last attempt
	why   string    // the last attempt failed
}

// drainFailing tries to drain the failing disk that has waited longest.
func (s *Machine) drainFailing(now time.Time) {
	waiting := map[ashlar.DiskID]undrained{}
	next, oldest := -1, now.Add(-failingAfter)
	for i, d := range s.Map().Disks {
		if !d.LastResort || d.Drain || d.NoAutoDrain || !s.Map().Live(topology.DiskNum(i)) || !s.reports[d.ID].Condition.Failing {
			continue
		}
		u, known := s.failing.disks[d.ID]
		if !known {
			u.since = now
		}
		waiting[d.ID] = u
		if u.since.Before(oldest) {
			next, oldest = i, u.since
		}
	}
	s.failing.disks = waiting
	if next < 0 || now.Sub(s.failing.rejected) < replanAfter {
		return
	}
	changes, why := s.planAutoDrain(topology.DiskNum(next))
	if why != "" {
		waiting[s.Map().Disks[next].ID] = undrained{now, why}
		s.failing.rejected = now
		return
	}
	s.startAutoDrain(next)
	// A position that is being filled moves afterwards.
	s.reassign(slices.DeleteFunc(changes, func(c layout.Change) bool { return s.pinned(c.Group, c.Position) }))
}

func (s *Machine) startAutoDrain(i int) {
	if s.Map().Disks[i].Drain {
		return
	}
	d := &s.edit().Disks[i]
	d.Drain, d.AutoDrain = true, true
	s.drained = s.nextEpoch()
}

// planAutoDrain returns new disks for all positions of a disk, or why it must keep them.
func (s *Machine) planAutoDrain(n topology.DiskNum) (changes []layout.Change, why string) {
	m := s.Map()
	if countPositions(m, func(other topology.DiskNum) bool { return !m.Live(other) }) > 0 {
		return nil, "the data of offline disks must be rebuilt first"
	}
	places := s.placesUpTo(m, s.autoDrainLimit)
	places = slices.DeleteFunc(places, func(d layout.Disk) bool { return d.Num == n })
	places = CloseFaulty(m, places)
	// A table with too few disks leaves positions behind, which the count shows.
	changes, _ = Vacate(m, places, func(g ashlar.GroupID, position int) bool { return m.Groups[g].Disks[position] != n })
	after := withChanges(m, changes)
	after.Disks[n].Drain = true
	holdsAnotherPiece := func(c layout.Change) bool { return slices.Contains(m.Groups[c.Group].Holders(), c.To) }
	switch {
	case positionsOf(after, n) > 0 || !s.acceptsWrites(after):
		return nil, "too few healthy disks have free space for its data"
	case survivesLess(after, m, 0, len(m.Groups)) || slices.ContainsFunc(changes, holdsAnotherPiece):
		return nil, "the cluster would survive fewer failures"
	}
	return changes, ""
}

// CloseFaulty closes the slow and failing disks among places, and returns that slice. It is for moves that can
// wait: a rebuild uses those disks too.
func CloseFaulty(m *topology.Map, places []layout.Disk) []layout.Disk {
	for i := range places {
		places[i].Closed = places[i].Closed || m.Disks[places[i].Num].LastResort
	}
	return places
}

// autoDrainLimit is the number of bytes up to which an automatic drain may fill a disk. On a small disk,
// the reserved segments are a large part of the capacity.
func (s *Machine) autoDrainLimit(d *topology.Disk) uint64 {
	capacity := d.Bytes
	if r := s.reports[d.ID]; r.Room.SegmentBytes > 0 {
		capacity = min(capacity, r.Used+uint64(r.Room.Segments)*r.Room.SegmentBytes)
	}
	return capacity / 100 * autoDrainShare
}

// reclaimForWrites ends the automatic drains if PUTs lack disks. An emptied disk is no handoff disk.
func (s *Machine) reclaimForWrites() {
	disks := s.reclaimable()
	if len(disks) == 0 || s.acceptsWrites(s.Map()) {
		return
	}
	emptied := s.Map().Emptied()
	s.endAutoDrains(slices.DeleteFunc(disks, func(n topology.DiskNum) bool { return !emptied[n] }))
}

// reclaimForRebuild ends the automatic drains of the disks with which a rebuild restores more redundancy
// than with the changes that are planned for the current portion of p. It reports whether there are any.
func (s *Machine) reclaimForRebuild(planned []layout.Change, p *pass) bool {
	m, disks := s.Map(), s.reclaimable()
	gone := func(n topology.DiskNum) bool { return Gone(m, n) }
	if len(disks) == 0 || countPositions(m, gone) == 0 {
		return false
	}
	with := m.Clone()
	for _, n := range disks {
		with.Disks[n].Drain = false
	}
	changes, _ := vacateWhatFits(with, s.placesUpTo(with, fullLimit), p.pinOthers(s.pinned)) // the positions that are left are counted below
	with = withChanges(with, changes)
	without := withChanges(m, planned)
	// The worst group decides what a table survives, so the groups of other portions would hide a difference.
	if countPositions(with, gone) >= countPositions(without, gone) && !survivesLess(without, with, int(p.first), int(p.end)) {
		return false
	}
	disks = slices.DeleteFunc(disks, func(n topology.DiskNum) bool { return positionsOf(with, n) == 0 })
	s.endAutoDrains(disks)
	return len(disks) > 0
}

// reclaimable lists the live disks whose drain the leader has started, and may end. That excludes a replaced disk
// once it is emptied: the operator is told that it is safe to pull, and may be doing so.
func (s *Machine) reclaimable() (disks []topology.DiskNum) {
	for i, d := range s.Map().Disks {
		if n := topology.DiskNum(i); d.AutoDrain && s.Map().Live(n) {
			disks = append(disks, n)
		}
	}
	if len(disks) == 0 {
		return nil
	}
	emptied := s.Map().Emptied()
	return slices.DeleteFunc(disks, func(n topology.DiskNum) bool { return s.Map().Disks[n].Replaced() && emptied[n] })
}

func (s *Machine) endAutoDrains(disks []topology.DiskNum) {
	for _, n := range disks {
		d := &s.edit().Disks[n]
		d.Drain, d.AutoDrain = false, false
		s.stopDrain(map[topology.DiskNum]bool{n: true})
		s.seats.tried, s.seats.vacating = time.Time{}, nil
	}
}

// acceptsWrites reports whether enough disks of a map accept pieces for a PUT of every storage class.
func (s *Machine) acceptsWrites(m *topology.Map) bool {
	writable, emptied := 0, m.Emptied()
	for i, d := range m.Disks {
		n, space := topology.DiskNum(i), s.reports[d.ID].Room
		writable += one(m.Live(n) && !emptied[n] && (space.SegmentBytes == 0 || space.Segments > 0))
	}
	return !slices.ContainsFunc(m.Classes(), func(c topology.Class) bool { return writable < max(c.Large.Quorum(), c.Small.Quorum()) })
}

// survivesLess reports whether the pieces of any table survive fewer failures in a than in b, once all
// positions are filled. Only the groups from first up to, but not including, end count.
func survivesLess(a, b *topology.Map, first, end int) bool {
	n := a.TableLen()
	survives := func(m *topology.Map, t int) health.Survival {
		view := *m.View(t)
		view.Groups = m.Groups[max(first, t*n):min(end, (t+1)*n)]
		view.Shards = nil // a shard that lacks a replica would hide the difference
		_, reads := health.Potential(&view, health.Facts{})
		return reads
	}
	for t := first / n; t*n < end; t++ {
		if other := survives(b, t); survives(a, t).Worst(other) != other {
			return true
		}
	}
	return false
}

func withChanges(m *topology.Map, changes []layout.Change) *topology.Map {
	after := m.Clone()
	for _, c := range changes {
		after.Groups[c.Group].Disks[c.Position] = c.To
	}
	return after
}
