package topology

import "ashlar"

// MoveBytesPerDisk is a host's default budget for rebuilds and moves: the bytes that it reads and
// writes in a second for each of its online disks. That is about a sixth of what a rotating disk can
// do. Settings.MoveBytes overrides it.
const MoveBytesPerDisk = 32 * ashlar.MiB

// MoveBudget returns a host's budget for rebuilds and moves, in bytes per second.
func (m *Map) MoveBudget(host ashlar.HostID) uint64 {
	if m.Settings.MoveBytes > 0 {
		return m.Settings.MoveBytes
	}
	disks := uint64(0)
	for i := range m.Disks {
		if m.Disks[i].Host == host && m.Disks[i].State == DiskUp {
			disks++
		}
	}
	return max(disks, 1) * MoveBytesPerDisk
}

// MoveWorkers is how many pieces a host copies to other disks at once.
const MoveWorkers = 4

// RebuildWorkers is how many stripes a host rebuilds at once with a budget in bytes per second:
// two for each disk by default. More would only wait for the budget until they time out.
func RebuildWorkers(budget uint64) int { return int(min(max(budget/(MoveBytesPerDisk/2), 2), 64)) }
