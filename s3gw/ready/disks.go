package ready

import (
	"sync/atomic"

	"ashlar/placement/topology"
)

// Disks tells from the cluster map whether enough data disks are online. A gateway's own readiness
// does not depend on that, because no other gateway could do better. The zero value is ready for use.
type Disks struct {
	last atomic.Pointer[diskState] // anybody may ask, so each map is examined once
}

type diskState struct {
	of            *topology.Map
	reads, writes bool
}

// Suffice reports whether every placement group can be read, and whether every storage class also
// accepts writes with the default acknowledgement.
func (d *Disks) Suffice(m *topology.Map) (reads, writes bool) {
	if !m.Formed() {
		return false, false
	}
	s := d.last.Load()
	if s == nil || s.of != m {
		s = &diskState{of: m, reads: readable(m)}
		s.writes = s.reads && writable(m)
		d.last.Store(s)
	}
	return s.reads, s.writes
}

func readable(m *topology.Map) bool {
	for t := range m.TableCount() {
		groups := m.View(t).Groups
		for _, code := range m.Table(t).Codes() {
			for i := range groups {
				if piecesOnline(m, &groups[i], code.Pieces()) < int(code.K) {
					return false
				}
			}
		}
	}
	return true
}

// piecesOnline counts the first positions of a group that have all their pieces. One that is being
// filled has the older pieces on its former disk.
func piecesOnline(m *topology.Map, g *topology.Group, positions int) (n int) {
	for i, disk := range g.Disks[:min(positions, len(g.Disks))] {
		if f := g.Fill(i); holds(m, disk) && (f == nil || !f.Gap && holds(m, f.From)) {
			n++
		}
	}
	return n
}

// holds is false for a disk that was set back, until it is known what it lacks, as in the health status.
func holds(m *topology.Map, n topology.DiskNum) bool { return m.Reliable(n) && m.Disks[n].Doubt == 0 }

// writable counts all disks, because each can be a handoff disk, unless a drain has emptied it.
func writable(m *topology.Map) bool {
	online, emptied := 0, m.Emptied()
	for n := range m.Disks {
		if disk := topology.DiskNum(n); m.Live(disk) && !emptied[disk] {
			online++
		}
	}
	for _, class := range m.Classes() {
		if online < max(class.Large.Quorum(), class.Small.Quorum()) {
			return false
		}
	}
	return true
}
