package state

import (
	"ashlar"
	"ashlar/placement/topology"
)

// lagging returns the hosts that respond to the quorum, but not to their peers in time. A host that
// reports half of the others as slow has a bad link itself. Otherwise two hosts must report a host, if
// there are that many.
func (s *Machine) lagging() map[ashlar.HostID]bool {
	up := 0
	for _, h := range s.Map().Hosts {
		if h.State == topology.HostUp {
			up++
		}
	}
	lags, said := map[ashlar.HostID]bool{}, map[ashlar.HostID]int{}
	for _, h := range s.Map().Hosts {
		mem := s.heard[h.ID]
		if mem == nil || h.State != topology.HostUp {
			continue
		}
		if len(mem.lagging) >= max(2, (up-1)/2) {
			lags[h.ID] = true
			continue
		}
		for _, id := range mem.lagging {
			said[id]++
		}
	}
	for id, n := range said {
		if n >= min(2, up-1) {
			lags[id] = true
		}
	}
	return lags
}
