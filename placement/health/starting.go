package health

import (
	"slices"

	"ashlar/placement/topology"
)

// startingHosts names the hosts for Status.HostsStarting. A daemon follows the map from its start, but sends
// heartbeats only once it has opened its disks.
func startingHosts(m *topology.Map, f Facts) (names []string) {
	for _, h := range m.Hosts {
		runsHere := func(s Service) bool { return s.Role == "storage" && s.Name == h.Name && !s.WaitsForSpace }
		if h.State != topology.HostUp && slices.ContainsFunc(f.Services, runsHere) {
			names = append(names, h.Name)
		}
	}
	return names
}

// Starting returns a sentence, with a space before it, for a host of HostsStarting. It is empty for others.
func (st Status) Starting(host string) string {
	if !slices.Contains(st.HostsStarting, host) {
		return ""
	}
	return " The daemon on " + host + " is connected, and may still be opening its disks."
}

// startingIn returns a host of a zone that is starting, or "".
func (r *raiser) startingIn(zone string) string {
	for _, h := range r.m.Hosts {
		if h.Zone == zone && slices.Contains(r.st.HostsStarting, h.Name) {
			return h.Name
		}
	}
	return ""
}
