package health

import (
	"sync"

	"ashlar/internal/diskstate"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
)

// WalkedMap is a map with the results of the walks over its groups that depend on nothing else. Those are
// most of the work of a status, and a map changes far less often than the facts.
type WalkedMap struct {
	m          *topology.Map
	groups     func() census
	violations func() []layout.Violation
}

// WalkMap keeps m, which must not be changed afterwards.
func WalkMap(m *topology.Map) *WalkedMap {
	return &WalkedMap{
		m:          m,
		groups:     sync.OnceValue(func() census { return countGroups(m) }),
		violations: sync.OnceValue(func() []layout.Violation { return layout.Check(m) }),
	}
}

// withoutRuinedDisks returns a map in which no overwritten or mostly unreadable disk is a last resort. Readers
// try such a disk, but most of its pieces are gone.
func (walked *WalkedMap) withoutRuinedDisks(f Facts) *WalkedMap {
	var changed *topology.Map
	for i, d := range walked.m.Disks {
		if !d.LastResort || d.State == topology.DiskUp {
			continue
		}
		if state := f.Disks[topology.DiskNum(i)].Condition.State; state == diskstate.Overwritten || state == diskstate.Failed {
			if changed == nil {
				changed = walked.m.Clone()
			}
			changed.Disks[i].LastResort = false
		}
	}
	if changed == nil {
		return walked
	}
	return WalkMap(changed)
}

// Of reports whether this very map was walked. It is false for nil.
func (walked *WalkedMap) Of(m *topology.Map) bool { return walked != nil && walked.m == m }
