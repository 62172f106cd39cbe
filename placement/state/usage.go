package state

import "ashlar/placement/topology"

// Usage estimates how full the disks are once every position is filled.
type Usage struct {
	// PositionBytes is what a disk holds for one position of a placement group, on average.
	PositionBytes uint64
	// Bytes is by disk number.
	Bytes []uint64

	byMedium map[topology.Medium]uint64
}

// PositionOn is PositionBytes for the disks of a medium. They differ where storage classes do.
func (u Usage) PositionOn(medium topology.Medium) uint64 {
	if bytes, ok := u.byMedium[medium]; ok {
		return bytes
	}
	return u.PositionBytes
}

// Project estimates the usage from the bytes that are in use now.
func Project(m *topology.Map, used func(topology.DiskNum) uint64) Usage {
	// A position that is being filled still has its data on the previous disk.
	has, incoming, outgoing := make([]uint64, len(m.Disks)), make([]uint64, len(m.Disks)), make([]uint64, len(m.Disks))
	for g := range m.Groups {
		group := &m.Groups[g]
		for _, n := range group.Disks {
			has[n]++
		}
		for _, f := range group.Fills {
			incoming[group.Disks[f.Position]]++
			outgoing[f.From]++
		}
	}
	// Disks that are being filled hold an unknown part of it, so they are the last resort.
	average := func(medium topology.Medium) (bytes uint64, known bool) {
		var settled, all struct{ bytes, positions uint64 }
		for i := range m.Disks {
			n := topology.DiskNum(i)
			if !m.Live(n) || has[i]+outgoing[i] == 0 || !medium.Accepts(m.Disks[i].Medium) {
				continue
			}
			all.bytes, all.positions = all.bytes+used(n), all.positions+has[i]+outgoing[i]-incoming[i]
			if incoming[i] == 0 {
				settled.bytes, settled.positions = settled.bytes+used(n), settled.positions+has[i]+outgoing[i]
			}
		}
		if settled.positions == 0 {
			settled = all
		}
		return settled.bytes / max(settled.positions, 1), settled.positions > 0
	}
	u := Usage{Bytes: make([]uint64, len(m.Disks)), byMedium: map[topology.Medium]uint64{}}
	u.PositionBytes, _ = average(topology.MediumAny)
	for _, medium := range []topology.Medium{topology.MediumSSD, topology.MediumHDD} {
		if bytes, known := average(medium); known && len(m.Tables) > 0 {
			u.byMedium[medium] = bytes
		}
	}
	for i := range m.Disks {
		u.Bytes[i] = used(topology.DiskNum(i))
		if incoming[i] > 0 {
			u.Bytes[i] = max(u.Bytes[i], (has[i]+outgoing[i])*u.PositionOn(m.Disks[i].Medium))
		}
	}
	return u
}
