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
		c, _ = tableCapacity(m, empty, newSeats(m), 0, nil)
	}
	return c.UsableBytes, survivesOn(m, f)
}

// DuringMove returns what a cluster survives while it goes from one layout to another, if all that may return is online.
func DuringMove(before, after *topology.Map, f Facts) Survival {
	m := restored(after)
	for g := range m.Groups {
		for i, n := range before.Groups[g].Disks {
			if n != m.Groups[g].Disks[i] {
				m.Groups[g].Fills = append(m.Groups[g].Fills, topology.Fill{Position: uint8(i), From: n})
			}
		}
	}
	return survivesOn(m, f)
}

// survivesOn returns what a map survives on the machines and drives that f reports. No other fact counts.
func survivesOn(m *topology.Map, f Facts) Survival {
	hardware, reported := Facts{Disks: map[topology.DiskNum]DiskFacts{}}, storageServices(f)
	for n, d := range f.Disks {
		hardware.Disks[n] = DiskFacts{Drive: d.Drive}
	}
	for _, h := range m.Hosts {
		s, online := reported[h.Name]
		if !online {
			s = Service{Role: "storage", Name: h.Name, Machine: h.Machine, Kernel: h.Kernel}
		}
		hardware.Services = append(hardware.Services, s)
	}
	c, drives := count(m, hardware), findDrives(m, hardware)
	c.countDrives(m, hardware, drives)
	c.countStateVolumes(m, hardware, drives)
	c.countMachines(m, hardware, drives)
	return c.reads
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
