package topology

import "ashlar"

// MoveBytesPerDisk is a host's default budget for rewrites and transitions: the bytes that it reads and
// writes in a second for each of its online disks. That is about a sixth of what a rotating disk can
// do. Settings.MoveBytes overrides it.
const MoveBytesPerDisk = 32 * ashlar.MiB

// MoveBudget returns a host's budget in bytes per second. Rebuilds and moves keep to it only if Settings.MoveBytes
// is set.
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

// MoveWorkers is how many pieces a disk copies to others at once when a move begins.
const MoveWorkers = 4

// RebuildWorkers is how many stripes a host rebuilds at once when a rebuild begins, with a budget in bytes per
// second: two for each disk by default.
func RebuildWorkers(budget uint64) int { return int(min(max(budget/(MoveBytesPerDisk/2), 2), 64)) }
