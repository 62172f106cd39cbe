package journal

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestRevocationsAndMovedPartitionsChangeTheLayout(t *testing.T) {
	revoked := func(role string, until int64) *topology.Map {
		return &topology.Map{Revoked: []topology.Revocation{{Role: role, Name: "a", Until: time.Unix(until, 0)}}}
	}
	saved, moved := revoked("gateway", 2), revoked("gateway", 2)
	moved.PartitionsMoved = true
	for have, want := range map[*topology.Map]bool{
		new(topology.Map): false, revoked("storage", 2): false, revoked("gateway", 1): false, moved: false, revoked("gateway", 2): true,
	} {
		if got := SameLayout(have, saved); got != want {
			t.Errorf("revoked %v, partitions moved %t: same is %t", have.Revoked, have.PartitionsMoved, got)
		}
	}
}
