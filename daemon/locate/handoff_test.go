package locate

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestAPieceForAFullDiskPrefersSpaceToTheMedium(t *testing.T) {
	m := &topology.Map{Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1}}}, Tables: []topology.Table{{Medium: topology.MediumHDD}}}
	for i, d := range []topology.Disk{
		{}, {}, // the positions
		{Medium: topology.MediumHDD, NearlyFull: true},
		{Medium: topology.MediumSSD},
		{Medium: topology.MediumHDD},
		{Medium: topology.MediumHDD, LastResort: true},
	} {
		d.ID, d.Host = ashlar.DiskID{byte(i + 1)}, ashlar.HostID(i+1)
		m.Hosts, m.Disks = append(m.Hosts, topology.Host{ID: d.Host}), append(m.Disks, d)
	}
	id, code := ashlar.StripeID{1}, ashlar.Code{K: 1, M: 1}
	full, offline := NewHandoffs(m, id, code), NewHandoffs(m, id, code)
	var forFull, forOffline []topology.DiskNum
	for range 4 {
		n, _ := full.InsteadOfFull(0)
		forFull = append(forFull, n)
		n, _ = offline.Next(nil)
		forOffline = append(forOffline, n)
	}
	if !slices.Equal(forFull, []topology.DiskNum{4, 3, 2, 5}) || !slices.Equal(forOffline, []topology.DiskNum{4, 2, 3, 5}) {
		t.Errorf("the order is %v for a full position, and %v for an offline one", forFull, forOffline)
	}
}
