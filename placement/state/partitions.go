package state

import (
	"errors"

	"ashlar"
	"ashlar/placement/topology"
)

// AllowPartitionMoves keeps Map.PartitionsMove true while every host of the map is known to run
// this release, and no other service runs an older one. A host that is offline counts: with an
// old view of a bucket it would take the pieces of moved rows for orphans.
func (s *Machine) AllowPartitionMoves(olderService bool) {
	m := s.Map()
	allowed := m.Laid() && !olderService
	for _, h := range m.Hosts {
		if mem := s.heard[h.ID]; mem != nil && !mem.at.IsZero() {
			allowed = allowed && h.Level >= topology.Level3
		} else {
			allowed = allowed && m.PartitionsMove
		}
	}
	set(s, func(m *topology.Map) *bool { return &m.PartitionsMove }, allowed)
}

// BeginPartitionMoves raises the format of the map, so that no older host or member can return.
// Errors: Denied.
func (s *Machine) BeginPartitionMoves() error {
	if !s.Map().PartitionsMove {
		return ashlar.E("placement: begin partition moves", "", ashlar.Denied,
			errors.New("a service may run an older release: upgrade it, and start or remove hosts that are offline"))
	}
	set(s, func(m *topology.Map) *bool { return &m.PartitionsMoved }, true)
	return nil
}
