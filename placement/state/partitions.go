package state

import (
	"errors"

	"ashlar"
	"ashlar/placement/topology"
)

// BeginPartitionMoves sets Map.PartitionsMoved. Errors: Denied.
func (s *Machine) BeginPartitionMoves() error {
	if !s.Map().PartitionsMove {
		return ashlar.E("placement: begin partition moves", "", ashlar.Denied,
			errors.New("the upgrade is not complete: upgrade all services, and start the hosts and placement members that are offline"))
	}
	set(s, func(m *topology.Map) *bool { return &m.PartitionsMoved }, true)
	return nil
}
