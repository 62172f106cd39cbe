package recovery

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestMapWithALaterRevocationIsNewer(t *testing.T) {
	revoked := func(role string, until int64) *topology.Map {
		return &topology.Map{Revoked: []topology.Revocation{{Role: role, Name: "a", Until: time.Unix(until, 0)}}}
	}
	saved := revoked("gateway", 2)
	for have, want := range map[*topology.Map]bool{
		new(topology.Map): true, revoked("storage", 2): true, revoked("gateway", 1): true,
		revoked("gateway", 2): false, revoked("gateway", 3): false,
	} {
		if got := lacksRevocation(have, saved); got != want {
			t.Errorf("a quorum with %v lacks a revocation: %t", have.Revoked, got)
		}
	}
}
