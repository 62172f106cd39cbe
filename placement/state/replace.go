package state

import (
	"slices"
	"strings"

	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// The replacement of a disk.
//
// An operator claims a new drive under the name of the old disk, which gets replacedMark. While the old
// disk serves reads, it is drained and stays a source. Otherwise it is dismissed.

const replacedMark = topology.ReplacedMark

// replaced handles the disks of a name that are not live, because a new one was claimed in their place.
func (s *Machine) replaced(name string) {
	for i, d := range s.Map().Disks {
		switch n := topology.DiskNum(i); {
		case d.Name != name || s.Map().Live(n):
		case s.Map().Readable(n):
			s.keepAsSource(i)
		default:
			s.dismiss(i)
		}
	}
}

// replaceFaulty handles the faulty or drained disks that still work, and whose name a new disk has. A
// healthy namesake stays: the new disk may be an older one that a restored quorum has forgotten. If it is to be
// replaced, "ashlar disk replace" drains it: see replaceDrained.
func (s *Machine) replaceFaulty(added int) {
	successor := s.Map().Disks[added]
	if successor.State != topology.DiskUp || successor.LastResort {
		return
	}
	for i, d := range s.Map().Disks[:added] {
		if d.Name == successor.Name && d.Host == successor.Host && (s.reports[d.ID].hasFaults() || d.Drain) {
			s.keepAsSource(i)
		}
	}
}

// hasFaults includes a past outage, because a disk may return while its successor is being claimed.
func (r Disk) hasFaults() bool {
	return r.Condition.State != diskstate.Healthy || r.Errors.Outages > 0 || r.Smart.Concern != "" || r.Lost > 0
}

// replaceDrained marks the drained disks as replaced whose name a newer disk in service has.
func (s *Machine) replaceDrained() {
	for i, d := range s.Map().Disks {
		if d.Drain || d.State != topology.DiskUp {
			continue
		}
		if old, found := s.Map().Predecessor(topology.DiskNum(i)); found && s.Map().Disks[old].Drain {
			s.markReplaced(int(old))
		}
	}
}

// resumeReplacement handles a dismissed disk that is back. If it has a successor, it stays in service only if it
// has no faults, and its replacement was complete.
func (s *Machine) resumeReplacement(i int, r Disk) {
	if s.Map().Disks[i].Replaced() && (r.hasFaults() || s.isHolder(i)) {
		s.keepAsSource(i)
	}
}

// keepAsSource moves the positions of a replaced disk to other disks.
func (s *Machine) keepAsSource(i int) {
	s.markReplaced(i)
	s.startAutoDrain(i)
	if s.Map().Disks[i].State == topology.DiskFailed {
		s.setDiskState(s.ticked, i, topology.DiskOut)
	}
}

// dismiss takes a disk out of the cluster. It is left with a host that is not there, like those of a host
// that was removed, and is taken in again if it is found anywhere.
func (s *Machine) dismiss(i int) {
	s.markReplaced(i)
	m := s.edit()
	m.Disks[i].Host = m.NextHost
	m.NextHost++
	s.stirred = s.nextEpoch()
}

func (s *Machine) markReplaced(i int) {
	d := &s.edit().Disks[i]
	d.Name = strings.TrimSuffix(d.Name, replacedMark) + replacedMark
}

// dismissPulled dismisses the replaced disks that were kept as sources and have stopped responding.
func (s *Machine) dismissPulled() {
	for i, d := range s.Map().Disks {
		if d.Drain && d.Replaced() && s.isDispensable(i) {
			s.dismiss(i)
		}
	}
}

// isDispensable reports whether a disk of the cluster serves nothing, and no placement group needs it.
func (s *Machine) isDispensable(i int) bool {
	m := s.Map()
	d := m.Disks[i]
	return d.State != topology.DiskUp && !d.LastResort && !d.LeftGap && m.Host(d.Host) != nil && !s.isHolder(i)
}

// isHolder reports whether a disk has a position in a placement group, or one is being filled from it.
func (s *Machine) isHolder(i int) bool {
	return slices.ContainsFunc(s.Map().Groups, func(g topology.Group) bool { return slices.Contains(g.Holders(), topology.DiskNum(i)) })
}

// nameOf is the name of a disk; one that was replaced and is back must not be taken for
// its successor.
func (s *Machine) nameOf(i int, name string) string {
	for j := range s.Map().Disks {
		if j != i && s.Map().Disks[j].Name == name && s.Map().Host(s.Map().Disks[j].Host) != nil {
			return name + replacedMark
		}
	}
	return name
}
