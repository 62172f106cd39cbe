package health

import (
	"slices"

	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// belowShare returns the disks that leave capacity unused until a plan gives them more, ascending. A replacement gets
// only the positions that have found no other disk, and one that has grown gets none.
func belowShare(m *topology.Map) (below []topology.DiskNum) {
	disks := layout.Disks(m)
	for i := range disks {
		disks[i].Closed = m.Disks[disks[i].Num].LastResort
	}
	for t := range m.TableCount() {
		var rows [][]topology.DiskNum
		for _, g := range m.View(t).Groups {
			rows = append(rows, g.Disks)
		}
		below = append(below, layout.BelowShare(layout.OfMedium(m, disks, m.Table(t).Medium), rows)...)
	}
	slices.Sort(below)
	return slices.Compact(below)
}

// planFullPercent is the share of a disk in use above which a plan gives it nothing.
const planFullPercent = 90

// underused raises those disks, unless something else is to be done to the layout first.
func (r *raiser) underused() {
	busy := r.seats.filling > 0 || r.seats.waiting > 0 || r.st.Disks.Up < r.st.Disks.Total
	leaving := slices.ContainsFunc(r.m.Disks, func(d topology.Disk) bool { return d.Drain && r.m.Host(d.Host) != nil })
	if !r.st.Formed || busy || leaving || len(r.walked.violations()) > 0 {
		return
	}
	var names []string
	for _, n := range r.walked.belowShare() {
		if d := &r.m.Disks[n]; r.f.Disks[n].UsedBytes <= d.Bytes/100*planFullPercent {
			names = append(names, d.Name)
		}
	}
	if len(names) > 0 {
		r.add(DiskUnused, "", "ashlar plan", "Capacity is unused, because %s too little data: %s. A plan evens that out.",
			agreeing(len(names), "disk", "gets", "get"), list(names))
		r.note()
	}
}
