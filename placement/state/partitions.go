package state

import "ashlar/placement/topology"

// AllowPartitionMoves keeps Map.PartitionsMove true while every host of the map is known to run
// this release, and no other service runs an older one. A host that is offline counts: with an
// old view of a bucket it would take the pieces of moved rows for orphans.
func (s *Machine) AllowPartitionMoves(olderService bool) {
	m := s.Map()
	allowed := m.Laid() && !olderService
	for _, h := range m.Hosts {
		if mem := s.heard[h.ID]; mem != nil && !mem.at.IsZero() {
			allowed = allowed && mem.service.MapFormat >= topology.FormatClasses
		} else {
			allowed = allowed && m.PartitionsMove
		}
	}
	set(s, func(m *topology.Map) *bool { return &m.PartitionsMove }, allowed)
}
