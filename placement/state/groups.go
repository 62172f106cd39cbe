package state

import (
	"fmt"

	"ashlar"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// Double gives the cluster so many groups, if that is twice as many as it has. Asking again
// for the same number changes nothing. Errors: Invalid (another number), Denied (not formed).
func (s *Machine) Double(groups int) error {
	bad := func(kind ashlar.Kind, format string, args ...any) error {
		return ashlar.E("placement: double groups", "", kind, fmt.Errorf(format, args...))
	}
	m := s.Map()
	switch have := len(m.Groups); {
	case !m.Formed():
		return bad(ashlar.Denied, "the cluster is not formed")
	case groups == have:
		return nil
	case s.awaitsRecovery():
		return bad(ashlar.Denied, "%w", errOutdated)
	case groups != 2*have:
		return bad(ashlar.Invalid, "there are %d groups: want %d", have, 2*have)
	}
	s.edit().Double(s.nextEpoch())
	return nil
}

// groupsFor returns how many groups so many disks should have at least.
func (s *Machine) groupsFor(disks, width int) int {
	groups := layout.GroupsFor(disks, width)
	for groups > s.cfg.GroupsMax {
		groups /= 2
	}
	return groups
}

// growGroups doubles the groups of a cluster that has outgrown them. It waits for moves to end,
// whose comparisons would start over. It also waits until the map is known to be current: a recovery
// could not give an older quorum the groups from the data disks any more.
func (s *Machine) growGroups() {
	m := s.Map()
	if s.cfg.GroupsMax == 0 || !m.Formed() || s.next != nil || !s.compared.done {
		return
	}
	want := 0
	for t := range m.TableCount() {
		disks, medium := 0, m.Table(t).Medium
		for n := range m.Disks {
			disks += one(m.Live(topology.DiskNum(n)) && !m.Disks[n].Drain && medium.Accepts(m.Disks[n].Medium))
		}
		want = max(want, s.groupsFor(disks, len(m.Groups[t*m.TableLen()].Disks)))
	}
	if want > m.TableLen() && 2*len(m.Groups) <= s.cfg.GroupsMax && s.unheardHost() == "" && !m.Filling() {
		s.edit().Double(s.nextEpoch())
	}
}
