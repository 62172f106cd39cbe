package state

import (
	"ashlar"
	"ashlar/placement/topology"
)

// A disk in doubt.
//
// The log of a disk only grows. Each heartbeat reports its position, and when a disk or its host
// goes offline, the map keeps the last reported one. A disk that returns with a lower position has
// gone back in time: a snapshot was restored, or it lost writes that it had reported as flushed.
// Nobody knows what it lacks. So it counts as empty until the consistency check (daemon/rollcall)
// has asked for every piece that belongs on it. By then the missing pieces are in the repair
// queues, and are counted there.
//
// A new leader has not received the last report. It cannot tell a disk that returns from an old
// copy of that disk, so it requests a data check.

// remember records in the map how far the logs of a host's disks were when it went offline.
func (s *Machine) remember(host ashlar.HostID) {
	for i := range s.Map().Disks {
		if d := s.Map().Disks[i]; d.Host == host && s.reports[d.ID].Sequence > d.Sequence {
			s.edit().Disks[i].Sequence = s.reports[d.ID].Sequence
		}
	}
}

// compare compares a disk's report with what is known of its log.
func (s *Machine) compare(i int, r Disk) {
	d := s.Map().Disks[i]
	known := max(d.Sequence, s.reports[r.ID].Sequence)
	if r.Failed || r.Sequence == 0 || r.Sequence >= known {
		return
	}
	at := &s.edit().Disks[i]
	at.Sequence, at.Doubt = r.Sequence, s.nextEpoch()
	s.faulted = s.ticked
	s.checkRestore()
}

// checkUnheard asks for a data check if a disk serves again whose last report this machine lacks.
func (s *Machine) checkUnheard(i int, r Disk, restarted bool) {
	last, heard := s.reports[r.ID]
	returns := !r.Failed && (restarted || s.Map().Disks[i].State != topology.DiskUp)
	if returns && (!heard || last.Failed && last.Sequence == 0) {
		s.checkRestore()
	}
}

// checkRestore asks for the data checks that follow a possible restore of a disk.
func (s *Machine) checkRestore() {
	s.edit().CheckDue = s.Map().Formed()
	s.stirred = s.nextEpoch()
	s.needBothChecks()
}

// trust ends the doubt about disks once every host that is up has finished its consistency check of them.
func (s *Machine) trust() {
	for i := range s.Map().Disks {
		d := s.Map().Disks[i]
		if d.Doubt == 0 || s.written == nil || d.Doubt > s.written.Epoch || !s.Map().Live(topology.DiskNum(i)) || !s.asked(d.Doubt) {
			continue
		}
		s.edit().Disks[i].Doubt = 0
	}
}

// asked reports whether every host that is up has finished the consistency check for an epoch.
func (s *Machine) asked(epoch ashlar.Epoch) bool {
	for _, h := range s.Map().Hosts {
		if h.State != topology.HostUp {
			continue
		}
		if mem := s.heard[h.ID]; mem == nil || mem.checked < epoch {
			return false
		}
	}
	return true
}
