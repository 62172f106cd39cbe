package state

import (
	"time"

	"ashlar/placement/topology"
)

// levelSettle is how long the members and gateways must have had a level before the map gets it:
// a gateway of the previous release is not seen while it reconnects.
const levelSettle = 5 * time.Second

// levels is what the scheduler knows about the services that send no heartbeats.
type levels struct {
	lowest   topology.Level
	complete bool      // every member has reported
	rose     time.Time // when lowest last rose
}

// HearLevel records the lowest level of the placement members and gateways. Unless every
// member has reported its own (complete), the level of the cluster does not rise.
func (s *Machine) HearLevel(now time.Time, lowest topology.Level, complete bool) {
	if lowest > s.levels.lowest {
		s.levels.rose = now
	}
	s.levels.lowest, s.levels.complete = lowest, complete
	s.tendLevel(now)
}

// tendLevel keeps Map.Level at the lowest level of all services. An offline host counts with the
// level that it last reported, until it is marked out.
func (s *Machine) tendLevel(now time.Time) {
	m := s.Map()
	if len(m.Hosts) == 0 {
		return
	}
	level := s.levels.lowest
	for _, h := range m.Hosts {
		if h.State != topology.HostOut {
			level = min(level, h.Level)
		}
	}
	if !s.levels.complete || now.Sub(s.levels.rose) < levelSettle {
		level = min(level, m.Level)
	}
	s.setLevel(now, max(level, topology.LevelMin)) // older services are rejected
}

// RecordFormats adds formats to those that the metadata is known to have.
func (s *Machine) RecordFormats(formats topology.StoredFormats) {
	set(s, func(m *topology.Map) *topology.StoredFormats { return &m.Stored }, s.Map().Stored|formats)
}
