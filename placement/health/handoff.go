package health

// Whether the pieces for full disks find handoff disks, by the rule that the hosts follow.

import (
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// isFull reports whether a disk takes no more pieces, or will not when its host is back.
func (r *rooms) isFull(n topology.DiskNum) bool {
	if !r.m.Live(n) {
		return r.m.StaysFull(n)
	}
	return r.f.Disks[n].Room.full()
}

// offlineWithSpace reports whether a disk will take pieces when its host is back.
func (r *rooms) offlineWithSpace(n topology.DiskNum) bool {
	d := &r.m.Disks[n]
	host := r.m.Host(d.Host)
	return !r.m.Live(n) && !d.Full && !d.Drain && d.State != topology.DiskOut && host != nil && host.State != topology.HostOut
}

// withSpace returns the live disks that take pieces, for each host that has some.
func (r *rooms) withSpace() [][]topology.DiskNum {
	if r.free != nil {
		return r.free
	}
	r.free = [][]topology.DiskNum{}
	index := map[ashlar.HostID]int{}
	for i := range r.m.Disks {
		n, host := topology.DiskNum(i), r.m.Disks[i].Host
		if !r.m.Live(n) || r.isFull(n) {
			continue
		}
		if _, known := index[host]; !known {
			index[host], r.free = len(r.free), append(r.free, nil)
		}
		r.free[index[host]] = append(r.free[index[host]], n)
	}
	return r.free
}

// handsOff reports whether a PUT of either erasure code finds a handoff disk for each full position of a group.
func (r *rooms) handsOff(g *topology.Group, full func(topology.DiskNum) bool) bool {
	for _, code := range []ashlar.Code{r.m.Settings.Large, r.m.Settings.Small} {
		positions := g.Disks[:min(code.Pieces(), len(g.Disks))]
		if !slices.ContainsFunc(positions, full) {
			continue
		}
		disks := slices.Clone(positions)
		unused := func(n topology.DiskNum) bool { return !slices.Contains(positions, n) && !slices.Contains(disks, n) }
		for i, position := range positions {
			takeOver := func(ofHost []topology.DiskNum) bool {
				for _, n := range ofHost {
					if !unused(n) {
						continue
					}
					disks[i] = n
					if r.m.SpreadsAsWell(code, disks, positions) {
						return true
					}
					if !slices.ContainsFunc(slices.Concat(disks, positions), func(other topology.DiskNum) bool { return other != n && r.m.SameDrive(n, other) }) {
						break // it fails for its host, as the others would
					}
				}
				return false
			}
			if !full(position) || slices.ContainsFunc(r.withSpace(), takeOver) {
				continue
			}
			// The piece for an offline position is handed off later, so an offline disk will do.
			found := false
			for n := topology.DiskNum(0); !r.m.Live(position) && !found && int(n) < len(r.m.Disks); n++ {
				found = r.offlineWithSpace(n) && takeOver([]topology.DiskNum{n})
			}
			if !found {
				return false
			}
		}
	}
	return true
}

// stopsPuts reports whether some PUTs are rejected as soon as a disk is full.
func (r *rooms) stopsPuts(n topology.DiskNum) bool {
	return slices.ContainsFunc(r.m.Groups, func(g topology.Group) bool {
		return !r.handsOff(&g, func(other topology.DiskNum) bool { return other == n })
	})
}
