package state

import (
	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// The default size limits of small objects. docs/reference/storage-classes.md gives the reasons.
const (
	smallMaxSSD = 128 * ashlar.KiB
	smallMaxHDD = ashlar.MiB
)

// lowerSmallMax gives a new table on SSDs their limit, unless the erasure code of large objects
// would save no space, tolerate fewer failed disks, or not survive a host or zone that copies survive.
func lowerSmallMax(m *topology.Map, t int) {
	table := m.Table(t)
	large, small := health.Tolerated(m.View(t), table.Large), health.Tolerated(m.View(t), table.Small)
	saves := table.Large.Pieces()*int(table.Small.K) < table.Small.Pieces()*int(table.Large.K)
	safe := large.Disks >= small.Disks && large.Hosts >= min(small.Hosts, 1) && large.Zones >= min(small.Zones, 1)
	if saves && safe && smallMaxSSD < table.SmallMax && table.SmallMax < table.StripeBytes {
		table.SmallMax = smallMaxSSD
		m.SetTable(t, table)
	}
}

// inheritedSmallMax returns the limit of a new class that has copied that of STANDARD. Hard disks do
// not inherit the limit for SSDs, unless theirs would make the longest piece longer.
func inheritedSmallMax(c topology.Class) uint32 {
	if c.Medium == topology.MediumHDD && c.SmallMax == smallMaxSSD && c.StripeBytes >= smallMaxHDD*uint32(max(c.Large.K, 2)) {
		return smallMaxHDD
	}
	return c.SmallMax
}
