package rebalance

import (
	"fmt"
	"slices"
	"strings"

	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

// DiskNamed returns the disk with a name. It keeps that on another host.
func DiskNamed(m *topology.Map, name string) ([]topology.DiskNum, error) {
	host, _, _ := strings.Cut(name, "/")
	var all, near []string
	for i, d := range m.Disks {
		if m.Host(d.Host) == nil {
			continue // it was removed
		}
		if d.Name == name {
			return []topology.DiskNum{topology.DiskNum(i)}, nil
		}
		all = append(all, d.Name)
		if strings.HasPrefix(d.Name, host+"/") {
			near = append(near, d.Name)
		}
	}
	if len(near) > 0 {
		all = near
	}
	return nil, fmt.Errorf("no disk %q: there are %s", name, ui.Some(all))
}

// HostDisks returns the disks of the host with a name.
func HostDisks(m *topology.Map, name string) ([]topology.DiskNum, error) {
	return disksWhere(m, "host", name, func(h topology.Host) string { return h.Name })
}

// RackDisks returns the disks of a rack, which is named with its zone.
func RackDisks(m *topology.Map, name string) ([]topology.DiskNum, error) {
	return disksWhere(m, "rack", name, func(h topology.Host) string { return h.Zone + "/" + h.Rack })
}

func disksWhere(m *topology.Map, what, name string, of func(topology.Host) string) (disks []topology.DiskNum, err error) {
	var names []string
	for _, h := range m.Hosts {
		if at := of(h); !slices.Contains(names, at) {
			names = append(names, at)
		}
	}
	if !slices.Contains(names, name) {
		return nil, fmt.Errorf("no %s %q: there are %s", what, name, ui.Some(names))
	}
	for i, d := range m.Disks {
		if h := m.Host(d.Host); h != nil && of(*h) == name {
			disks = append(disks, topology.DiskNum(i))
		}
	}
	if len(disks) == 0 {
		return nil, fmt.Errorf("%s %s has no disks", what, name)
	}
	return disks, nil
}
