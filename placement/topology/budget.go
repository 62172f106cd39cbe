package topology

import "ashlar"

// MoveBytesPerDisk is what a host reads and writes in a second for each of its disks that
// serves, to make lost pieces again and to bring others to their disks, unless
// Settings.MoveBytes says otherwise: about a sixth of what a rotating disk can do.
const MoveBytesPerDisk = 32 * ashlar.MiB

// MoveBudget is what a host may spend on that in a second.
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
