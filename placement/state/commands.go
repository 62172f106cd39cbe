package state

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/diskstate"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// The operator's commands that reassign positions. Package placement/plan checks beforehand whether a
// command is safe. Here it is rejected only if it cannot be carried out.

// Drain starts or cancels the drain of disks. After a cancellation the disks keep the positions that
// they still have, and get back those that are not filled yet. Repeating it is no error.
func (s *Machine) Drain(disks []topology.DiskNum, on bool) error {
	for _, n := range disks {
		if int(n) >= len(s.Map().Disks) {
			return ashlar.E("placement: drain", fmt.Sprint("disk ", n), ashlar.NotFound, nil)
		}
	}
	if who := s.unheardHost(); on && who != "" {
		return unheard("placement: drain", who)
	}
	if !on && s.awaitsRecovery() {
		return ashlar.E("placement: drain", "", ashlar.Denied, errOutdated)
	}
	stopped := map[topology.DiskNum]bool{}
	for _, n := range disks {
		stopped[n] = stopped[n] || !on && s.Map().Disks[n].Drain
		if on && !s.Map().Disks[n].Drain {
			s.drained = s.nextEpoch()
		}
		set(s, func(m *topology.Map) *bool { return &m.Disks[n].Drain }, on)
		set(s, func(m *topology.Map) *bool { return &m.Disks[n].AutoDrain }, false)
		faulty := s.Map().Disks[n].LastResort || s.reports[s.Map().Disks[n].ID].Condition.State != diskstate.Healthy
		set(s, func(m *topology.Map) *bool { return &m.Disks[n].NoAutoDrain }, !on && faulty)
	}
	s.stopDrain(stopped)
	s.replaceDrained()
	s.seats.tried = time.Time{}
	return nil
}

// FollowDrain makes the changes that were predicted for a drain, on the map seen. A later search could find disks
// fuller, and choose others with which the cluster survives less than the operator has accepted. That search
// gets the positions that are being filled, and those whose group or new disk has changed since.
func (s *Machine) FollowDrain(seen *topology.Map, changes []layout.Change) {
	m := s.Map()
	if !s.mayMoveData(s.ticked) {
		return
	}
	s.reassign(slices.DeleteFunc(slices.Clone(changes), func(c layout.Change) bool {
		return !s.isAsSeen(seen, c.Group) || s.pinned(c.Group, c.Position) ||
			!m.Live(c.To) || m.Disks[c.To].Drain || m.Disks[c.To].LastResort != seen.Disks[c.To].LastResort
	}))
}

// ClearDisk has a disk's daemon forget the faults that it has reported, and ends an automatic drain. It dismisses
// a dead or missing disk that nothing needs. Repeating it is no error.
func (s *Machine) ClearDisk(now time.Time, n topology.DiskNum) error {
	const op = "placement: clear disk"
	switch {
	case int(n) >= len(s.Map().Disks):
		return ashlar.E(op, fmt.Sprint("disk ", n), ashlar.NotFound, nil)
	case s.awaitsRecovery():
		return ashlar.E(op, "", ashlar.Denied, errOutdated)
	}
	report, reported := s.reports[s.Map().Disks[n].ID]
	dismiss := s.isDispensable(int(n)) && s.Facts().Accounted()
	if h := s.Map().Host(s.Map().Disks[n].Host); h != nil && !reported && !dismiss {
		return ashlar.E(op, "", ashlar.Denied, fmt.Errorf("%s has not reported the disk's errors yet: retry when it is online", h.Name))
	}
	d := &s.edit().Disks[n]
	d.ClearedStamps = report.FaultStamps
	d.Cleared = d.Cleared.Add(time.Nanosecond) // it must grow even if the clock was set back
	if now.After(d.Cleared) {
		d.Cleared = now.Round(0)
	}
	d.NoAutoDrain = false
	delete(s.failing.disks, d.ID)
	if d.AutoDrain && !d.Replaced() {
		s.endAutoDrains([]topology.DiskNum{n})
	}
	if dismiss {
		s.dismiss(int(n))
	}
	return nil
}

// isAsSeen reports whether a group has the disks that it had in an earlier map, and none is about to get its position
// back. Otherwise a change that was planned there could give one disk two positions of the group.
func (s *Machine) isAsSeen(seen *topology.Map, g ashlar.GroupID) bool {
	m := s.Map()
	if len(m.Groups) != len(seen.Groups) || int(g) >= len(m.Groups) {
		return false
	}
	group := &m.Groups[g]
	returns := func(f topology.Fill) bool {
		return f.Lost && m.Live(f.From) && !m.Disks[f.From].Drain && !slices.Contains(group.Disks, f.From)
	}
	return slices.Equal(group.Disks, seen.Groups[g].Disks) && !slices.ContainsFunc(group.Fills, returns)
}

// Give reassigns positions as planned on the map seen. If one of their groups has changed since, or a
// new disk has become faulty, it is Stale and changes nothing.
func (s *Machine) Give(seen *topology.Map, changes []layout.Change) error {
	const op = "placement: apply"
	if who := s.unheardHost(); who != "" {
		return unheard(op, who)
	}
	if s.awaitsRecovery() {
		return ashlar.E(op, "", ashlar.Denied, errOutdated)
	}
	m := s.Map()
	for _, c := range changes {
		if !s.isAsSeen(seen, c.Group) || c.Position >= len(m.Groups[c.Group].Disks) || int(c.To) >= len(m.Disks) ||
			m.Groups[c.Group].Disks[c.Position] != c.From || s.pinned(c.Group, c.Position) || !m.Live(c.To) || m.Disks[c.To].LastResort {
			return ashlar.E(op, fmt.Sprintf("group %d", c.Group), ashlar.Stale, fmt.Errorf("the cluster has changed since the plan was made: make a new one"))
		}
	}
	s.reassign(changes)
	return nil
}

// unheard rejects a command while a new leader has not heard a host.
func unheard(op, who string) error {
	return ashlar.E(op, "", ashlar.Unavailable, fmt.Errorf("host %s has not reported yet: retry in a few seconds", who))
}

// RemoveHost takes a host that is permanently gone out of the map and revokes its certificate. Its
// disks keep their numbers there, without a host, until one of them is found on another. A host that
// is still needed is Denied. One that is not there is no error: it may have been removed before.
func (s *Machine) RemoveHost(name string) error {
	h := s.hostNamed(name)
	if h == nil {
		return nil
	}
	if why := s.needed(h); why != "" {
		return ashlar.E("placement: remove host", name, ashlar.Denied, errors.New(why))
	}
	id, certified, m := h.ID, h.CertificateName(), s.edit()
	m.Hosts = slices.DeleteFunc(m.Hosts, func(h topology.Host) bool { return h.ID == id })
	for i := range m.Disks {
		if d := &m.Disks[i]; d.Host == id {
			d.Drain, d.AutoDrain = false, false
			delete(s.reports, d.ID)
		}
	}
	s.revokeUnused(s.ticked, name)
	s.revokeUnused(s.ticked, certified)
	delete(s.heard, id)
	delete(s.downSince, id)
	return nil
}

// needed says why a host must stay in the map, and the remedy; empty if it may go.
func (s *Machine) needed(h *topology.Host) string {
	m := s.Map()
	positions, fills, replicas := 0, 0, 0
	on := func(n topology.DiskNum) int { return one(m.Disks[n].Host == h.ID) }
	for g := range m.Groups {
		for _, n := range m.Groups[g].Disks {
			positions += on(n)
		}
		for _, f := range m.Groups[g].Fills {
			fills += on(f.From)
		}
	}
	for i := range m.Shards {
		replicas += one(slices.ContainsFunc(m.Shards[i].All(), func(r topology.Replica) bool { return r.Host == h.ID }))
	}
	switch {
	case h.State == topology.HostUp:
		return fmt.Sprintf("it is online: drain it with `ashlar host drain %s`, then stop its daemon", h.Name)
	case positions > 0:
		return fmt.Sprintf("its disks have positions in placement groups (%d): they move to other disks when it is marked out", positions)
	case fills > 0:
		return fmt.Sprintf("positions that its disks had lack data (%d): wait until `ashlar moves` shows none", fills)
	case replicas > 0:
		return fmt.Sprintf("metadata shards have a replica on it (%d): they get another one when it is marked out; see `ashlar shard list`", replicas)
	}
	return ""
}

// SetMoves sets each host's budget for moves in bytes per second, 0 for the default, and whether moves
// are paused.
func (s *Machine) SetMoves(bytes uint64, paused bool) {
	set(s, func(m *topology.Map) *uint64 { return &m.Settings.MoveBytes }, bytes)
	set(s, func(m *topology.Map) *bool { return &m.Settings.MovesPaused }, paused)
}
