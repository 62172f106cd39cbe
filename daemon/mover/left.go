package mover

import (
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// listedLocked returns the positions that visits have listed and not yet copied.
func (v *Mover) listedLocked(m *topology.Map) (all health.Listed) {
	for p, j := range v.mu.todo {
		if !j.listed || int(p.group) >= len(m.Groups) {
			continue
		}
		for _, f := range m.Groups[p.group].Fills {
			_, copied := v.mu.copied[localPosition{p, f.Position}]
			if m.Disks[f.From].ID == p.disk && m.Live(f.From) && !copied {
				all.Count(m, p.group, f.Position, 1, j.left)
			}
		}
	}
	return all
}
