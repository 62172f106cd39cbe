package wire

import (
	"cmp"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Hosts that were removed.
//
// Disks keep their numbers for ever, and every release demands that the host of a disk is in
// the map. So where disks are left without a host, the encoding has an entry for it that says
// nothing but its id. Nobody sees these entries in a map that was read.

func fromHosts(m *topology.Map) []*Host {
	all := make([]*Host, 0, len(m.Hosts))
	for _, h := range m.Hosts {
		all = append(all, &Host{
			Id: uint32(h.ID), Name: h.Name, Zone: h.Zone, Rack: h.Rack, Addr: h.Addr, Rpc: h.RPC, Certified: h.Certified,
			Boot: bytes16(h.Boot), State: uint32(h.State), SinceUnixNanos: nanos(h.Since),
			DownSinceUnixNanos: nanos(h.DownSince), MaintenanceUnixNanos: nanos(h.Maintenance), Lost: h.Lost, Level: uint32(h.Level),
			Machine: h.Machine, Kernel: h.Kernel,
		})
	}
	var gone []ashlar.HostID
	for _, d := range m.Disks {
		if m.Host(d.Host) == nil && !slices.Contains(gone, d.Host) {
			gone = append(gone, d.Host)
		}
	}
	for _, id := range gone {
		all = append(all, &Host{Id: uint32(id), State: uint32(topology.HostOut)})
	}
	if len(gone) > 0 {
		slices.SortFunc(all, func(a, b *Host) int { return cmp.Compare(a.GetId(), b.GetId()) })
	}
	return all
}

// removed reports whether an entry only stands for the disks of a host that was removed.
func removed(h *Host) bool {
	return h.GetName() == "" && topology.HostState(h.GetState()) == topology.HostOut
}
