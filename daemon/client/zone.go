package client

import "ashlar"

// InZone sets the zone of this process. If it is empty, Zone finds it out. Call it before the first call to a host.
func (h *Hosts) InZone(zone string) *Hosts {
	h.zone = zone
	return h
}

// Zone returns the zone of this process: the one given to InZone, or else that of the daemon on this server. That
// daemon is the host named in Local, or the first whose Unix socket has accepted a connection. The result is empty
// while the zone is unknown, and for a nil registry. It may be wrong, so it must only decide whom to ask first.
func (h *Hosts) Zone() string {
	if h == nil {
		return ""
	}
	m := h.maps()
	if h.zone != "" || m == nil {
		return h.zone
	}
	if known := m.Host(ashlar.HostID(h.neighbour.Load())); known != nil {
		return known.Zone
	}
	if known := m.Host(ashlar.HostID(h.successor.Load())); known != nil {
		return known.Zone
	}
	for i := 0; h.localOnly != "" && i < len(m.Hosts); i++ {
		if m.Hosts[i].Name == h.localOnly {
			return m.Hosts[i].Zone
		}
	}
	return ""
}

// noteNeighbour is told of a host on this server. It replaces one that was removed from the cluster.
func (h *Hosts) noteNeighbour(id ashlar.HostID) {
	old := h.neighbour.Load()
	if m := h.maps(); m == nil || m.Host(ashlar.HostID(old)) == nil {
		h.neighbour.CompareAndSwap(old, uint32(id))
	} else if old != uint32(id) {
		h.successor.Store(uint32(id)) // it may not be dialled again after the removal
	}
}
