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

// Each position has a drive and a machine of its own, so a piece on shared hardware would cost tolerance.
func TestHandoffDisksAvoidSharedHardware(t *testing.T) {
	type place struct {
		host   ashlar.HostID
		drives topology.Drives
	}
	for name, c := range map[string]struct {
		hosts     []topology.Host
		positions []place
		bad, good place
	}{
		"partitions of one drive":  {[]topology.Host{{}}, []place{{1, "a"}, {1, "b"}, {1, "c"}}, place{1, "b"}, place{1, "a"}},
		"a volume over two drives": {[]topology.Host{{}}, []place{{1, "a"}, {1, "b"}, {1, "c"}}, place{1, topology.DrivesNamed("c", "d")}, place{1, "e"}},
		"containers on one drive": {
			[]topology.Host{{Kernel: "k"}, {Kernel: "k"}, {Kernel: "k"}, {Kernel: "k"}},
			[]place{{1, "a"}, {2, "b"}, {3, "c"}}, place{4, "b"}, place{4, "d"},
		},
		"containers on one kernel": {
			[]topology.Host{{Kernel: "k1"}, {Kernel: "k2"}, {Kernel: "k3"}, {Kernel: "k2"}, {Kernel: "k4"}},
			[]place{{1, "a"}, {2, "a"}, {3, "a"}}, place{4, "b"}, place{5, "a"},
		},
		"virtual machines on one server": {
			[]topology.Host{{}, {Machine: "m"}, {}, {Machine: "m"}, {}},
			[]place{{1, ""}, {2, ""}, {3, ""}}, place{4, ""}, place{5, ""},
		},
	} {
		m := &topology.Map{Hosts: c.hosts, Groups: []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}}}}
		for i := range m.Hosts {
			m.Hosts[i].ID = ashlar.HostID(i + 1)
		}
		for i, at := range append(c.positions, c.bad, c.good) {
			m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i + 1)}, Host: at.host, Drives: at.drives})
		}
		const bad, good = 3, 4
		for id := range byte(16) {
			handoffs := func() *Handoffs { return NewHandoffs(m, ashlar.StripeID{15: id}, ashlar.Code{K: 1, M: 2}) }
			if n, _ := handoffs().Next([]topology.DiskNum{1, 2}); n != good {
				t.Errorf("%s: a piece for an offline disk goes to disk %d", name, n)
			}
			h := handoffs()
			if n, _ := h.InsteadOfFull(0); n != good {
				t.Errorf("%s: a piece for a full disk goes to disk %d", name, n)
			}
			if n, found := h.InsteadOfFull(0); found {
				t.Errorf("%s: disk %d suits too", name, n)
			}
			if n, _ := h.Anywhere(0); n != bad {
				t.Errorf("%s: the last resort is disk %d", name, n)
			}
			for _, withSpace := range []topology.DiskNum{bad, good} {
				if got := handoffs().ClaimSpare(0, func(n topology.DiskNum) bool { return n == withSpace }); got != (withSpace == good) {
					t.Errorf("%s: disk %d is a spare: %t", name, withSpace, got)
				}
			}
		}
	}
}
