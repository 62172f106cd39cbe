package health

import "ashlar/placement/topology"

// Potential returns what a cluster can store and survive once everything that may return is online and
// every position is filled. Plans compare that. It raises no health codes.
func Potential(m *topology.Map, f Facts) (usableBytes uint64, reads Survival) {
	m = restored(m)
	empty := Facts{Heard: f.Heard, Disks: map[topology.DiskNum]DiskFacts{}}
	for n, d := range f.Disks {
		space := d.Room
		if space.SegmentBytes > 0 {
			space.Segments = uint32(m.Disks[n].Bytes / space.SegmentBytes)
		}
		empty.Disks[n] = DiskFacts{Room: space}
	}
	c := capacity(m, empty, newSeats(m))
	if m.Formed() {
		c, _ = tableCapacity(m, empty, newSeats(m), 0)
	}
	return c.UsableBytes, count(m, empty).reads
}

// DuringMove returns what a cluster survives while it goes from one layout to another, if all that may return is online.
func DuringMove(before, after *topology.Map) Survival {
	m := restored(after)
	for g := range m.Groups {
		for i, n := range before.Groups[g].Disks {
			if n != m.Groups[g].Disks[i] {
				m.Groups[g].Fills = append(m.Groups[g].Fills, topology.Fill{Position: uint8(i), From: n})
			}
		}
	}
	return count(m, Facts{}).reads
}

// restored returns a copy in which everything that may return is online, and every position is filled.
func restored(m *topology.Map) *topology.Map {
	m = m.Clone()
	for i := range m.Hosts {
		if m.Hosts[i].State == topology.HostDown {
			m.Hosts[i].State = topology.HostUp
		}
	}
	for i := range m.Disks {
		d := &m.Disks[i]
		d.Doubt = 0
		if d.State == topology.DiskFailed {
			d.State = topology.DiskUp
		}
	}
	for g := range m.Groups {
		m.Groups[g].Fills = nil
	}
	return m
}
