package state

import (
	"time"

	"ashlar/placement/topology"
)

// gatewaysOfflineAfter is longer than the restart of a gateway, and than its search for another placement member.
const gatewaysOfflineAfter = time.Minute

// gatewaySilence is how long this machine has listened without hearing of a gateway.
type gatewaySilence struct {
	length time.Duration
	asOf   time.Time
}

// HearGateways keeps Map.HadGateway and Map.GatewaysOffline. Online says that a gateway follows the map.
func (s *Machine) HearGateways(now time.Time, online bool) {
	elapsed := min(now.Sub(s.gateways.asOf), sleepMax) // a leader that was asleep has not listened
	s.gateways.asOf = now
	switch m := s.Map(); {
	case !m.Formed(): // gateways are not needed yet, as during a restore
		s.gateways.length = 0
	case online:
		s.gateways.length = 0
		set(s, func(m *topology.Map) *bool { return &m.HadGateway }, true)
		set(s, func(m *topology.Map) *bool { return &m.GatewaysOffline }, false)
	case m.HadGateway && !m.GatewaysOffline:
		s.gateways.length += elapsed
		if s.gateways.length > gatewaysOfflineAfter {
			s.edit().GatewaysOffline = true
		}
	}
}
