package health

import "ashlar/placement/topology"

// Potential returns what a cluster can store and survive once everything that may return is online and
// every position is filled. Plans compare that. It raises no health codes.
func Potential(m *topology.Map, f Facts) (usableBytes uint64, reads Survival) {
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
	empty := Facts{Heard: f.Heard, Disks: map[topology.DiskNum]DiskFacts{}}
	for n, d := range f.Disks {
		space := d.Room
		if space.SegmentBytes > 0 {
			space.Segments = uint32(m.Disks[n].Bytes / space.SegmentBytes)
		}
		empty.Disks[n] = DiskFacts{Room: space}
	}
	c, _ := capacity(m, empty, newSeats(m))
	return c.UsableBytes, count(m, empty).reads
}
