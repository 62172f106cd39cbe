package health

import (
	"sync"

	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// WalkedMap is a map with the results of the walks over its groups that depend on nothing else. Those are
// most of the work of a status, and a map changes far less often than the facts.
type WalkedMap struct {
	m          *topology.Map
	groups     func() census
	violations func() []layout.Violation
	belowShare func() []topology.DiskNum
}

// WalkMap keeps m, which must not be changed afterwards.
func WalkMap(m *topology.Map) *WalkedMap {
	return &WalkedMap{
		m:          m,
		groups:     sync.OnceValue(func() census { return countGroups(m) }),
		violations: sync.OnceValue(func() []layout.Violation { return violations(m) }),
		belowShare: sync.OnceValue(func() []topology.DiskNum { return belowShare(m) }),
	}
}

// Of reports whether this very map was walked. It is false for nil.
func (walked *WalkedMap) Of(m *topology.Map) bool { return walked != nil && walked.m == m }
