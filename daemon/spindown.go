package daemon

import (
	"ashlar/diskmgr"
	diskhealth "ashlar/diskmgr/health"
	"ashlar/internal/timedpath"
)

// resting reports whether the periodic read of a disk's label is skipped, so that the disk can spin down. That
// requires spin-down to be on, the device to exist, and no other request since the last call. Only the slot's
// watcher calls it.
func (d *disks) resting(s *slot, disk *diskmgr.Disk) bool {
	if !d.cfg.SpinDown {
		return false
	}
	counters, _ := disk.IO()
	before := s.requests
	s.requests = counters.Ops[diskhealth.Read] + counters.Ops[diskhealth.Write] - disk.LabelReads()
	_, err := timedpath.Stat(disk.Path())
	return s.requests == before && err == nil
}
