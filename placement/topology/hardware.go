package topology

import (
	"slices"
	"strings"
)

// Drives names the drives that a disk or a directory is on, as one kernel calls them. It is empty if they are
// not known.
type Drives string

// DrivesNamed returns the set of these names, which have no line break.
func DrivesNamed(names ...string) Drives {
	return Drives(strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), "\n"))
}

// Names returns the drives in ascending order.
func (d Drives) Names() []string {
	return strings.FieldsFunc(string(d), func(r rune) bool { return r == '\n' })
}

// Overlap reports whether a drive is in both. They must be of one kernel.
func (d Drives) Overlap(other Drives) bool {
	for name := range strings.SplitSeq(string(d), "\n") {
		for otherName := range strings.SplitSeq(string(other), "\n") {
			if name == otherName && name != "" {
				return true
			}
		}
	}
	return false
}

// SameDrive reports whether two disks are known to be lost with one drive.
func (m *Map) SameDrive(a, b DiskNum) bool {
	x, y := &m.Disks[a], &m.Disks[b]
	if !x.Drives.Overlap(y.Drives) {
		return a == b
	}
	h, other := m.Host(x.Host), m.Host(y.Host)
	return x.Host == y.Host || h != nil && other != nil && h.Kernel != "" && h.Kernel == other.Kernel
}

// SameMachine reports whether two disks are known to be lost with one machine.
func (m *Map) SameMachine(a, b DiskNum) bool {
	h, other := m.Host(m.Disks[a].Host), m.Host(m.Disks[b].Host)
	return m.Disks[a].Host == m.Disks[b].Host || h != nil && other != nil && h.SharesMachine(other)
}

// SharesMachine reports whether the two hosts are known to fail together.
func (h *Host) SharesMachine(other *Host) bool {
	return h.Machine != "" && h.Machine == other.Machine || h.Kernel != "" && h.Kernel == other.Kernel
}

// ReplicasShareMachine reports whether two replicas of a shard are on one machine, and so perhaps on one drive.
// A majority then does not protect a write, and responses wait for the journal.
func (m *Map) ReplicasShareMachine(shard int) bool {
	if shard >= len(m.Shards) {
		return false
	}
	var buffer [2 * ShardReplicas]*Host // every metadata call asks
	hosts := buffer[:0]
	for _, replicas := range [][]Replica{m.Shards[shard].Replicas, m.Shards[shard].Leaving} {
		for _, r := range replicas {
			h := m.Host(r.Host)
			if h == nil || slices.Contains(hosts, h) { // a replica can be replaced on its own host
				continue
			}
			if slices.ContainsFunc(hosts, h.SharesMachine) {
				return true
			}
			hosts = append(hosts, h)
		}
	}
	return false
}
