package health

import (
	"slices"

	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// violations leaves out the groups with a disk that was replaced, or whose host was removed. Those get another disk
// without a plan, or else GROUPS_NO_DISK says why not.
func violations(m *topology.Map) []layout.Violation {
	hasLeft := func(n topology.DiskNum) bool { return int(n) < len(m.Disks) && m.Host(m.Disks[n].Host) == nil }
	return slices.DeleteFunc(layout.Check(m), func(v layout.Violation) bool { return slices.ContainsFunc(m.Groups[v.Group].Disks, hasLeft) })
}

// layoutCostsTolerance reports whether a group has too many pieces on a host or in a zone, and the cluster does
// not survive the loss of one. With fewer than three, it never does.
func (st Status) layoutCostsTolerance(broken []layout.Violation) bool {
	return slices.ContainsFunc(broken, func(v layout.Violation) bool {
		return v.Rule == "host" && st.Hosts.Total >= 3 && st.Reads.Hosts == 0 || v.Rule == "zone" && st.Zones.Total >= 3 && st.Reads.Zones == 0
	})
}
