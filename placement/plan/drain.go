package plan

import (
	"fmt"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// Drain describes the effect of emptying disks. Fields are only ever added.
type Drain struct {
	Disks    []string `json:"disks"`
	Survives Change   `json:"survives"`
	// During is as in Plan.
	During *health.Survival `json:"survives_during,omitempty"`
	Cost
	// UsableBytes is the capacity before and after the drain.
	UsableBytes Usable `json:"usable_bytes"`
	// Fullest is the disk that will be the fullest of the others, and how full.
	Fullest        string `json:"fullest_disk,omitempty"`
	FullestPercent int    `json:"fullest_percent"`
	// Refused says why the other disks cannot take the data; empty if they can.
	Refused string `json:"refused,omitempty"`
	// Less: the cluster tolerates fewer failures afterwards.
	Less bool `json:"less_redundancy"`
	// Changes are those that the figures are about.
	Changes []layout.Change `json:"-"`
}

// Empty evaluates what happens if the positions of some disks go to others. It starts from the table
// as it will be once the disks that are already leaving have lost their positions.
func Empty(m *topology.Map, f health.Facts, disks []topology.DiskNum) Drain {
	if even := empty(m, f, disks, state.Places); even.Refused != "" {
		return even
	}
	// The leader gives no disk more than fits, and may then choose other disks than an even spread does.
	return empty(m, f, disks, state.PlacesThatFit)
}

// placesFunc is state.Places or state.PlacesThatFit.
type placesFunc func(m *topology.Map, used func(topology.DiskNum) uint64) []layout.Disk

func empty(m *topology.Map, f health.Facts, disks []topology.DiskNum, placesOf placesFunc) Drain {
	var d Drain
	leaves := set(m, disks)
	m = settled(m, f, leaves, placesOf)
	after := m.Clone()
	for _, n := range disks {
		d.Disks = append(d.Disks, m.Disks[n].Name)
		after.Disks[n].Drain = true
	}
	changes, err := vacate(after, f, placesOf, func(n topology.DiskNum) bool { return leaves[n] })
	if err != nil {
		d.Refused = state.Reason(err)
		return d
	}
	steps := []*topology.Map{with(after, changes)}
	if m.Filling() { // positions that are being filled move later, and until then their hosts can get more pieces
		waits := state.Pinned(m)
		first, _ := state.Vacate(after, placesOf(after, usedBytes(f)), func(g ashlar.GroupID, position int) bool {
			return !leaves[m.Groups[g].Disks[position]] || waits(g, position)
		}) // it fails only if the whole drain does
		steps = append(steps, with(after, first))
	}
	after = steps[0]
	d.Changes, d.Cost = changes, cost(m, f, changes)
	d.UsableBytes, d.Survives = compare(m, after, f)
	d.UsableBytes, d.During = d.UsableBytes.forContent(m, after, f), d.Survives.during(m, f, changes, steps...)
	d.Less = d.Survives.Less()
	d.fullest(m, f, changes)
	left := 0
	for g := range after.Groups {
		for _, n := range after.Groups[g].Disks {
			left += one(leaves[n])
		}
	}
	switch {
	case left > 0:
		d.Refused = fmt.Sprintf("for %d of %d positions there is no other disk that is up, has free space, and is not already in the placement group", left, left+len(changes))
	case d.FullestPercent > state.FullShare:
		d.Refused = fmt.Sprintf("the other disks cannot hold the data: %s would be %d %% full, and at %d %% a disk accepts no more", d.Fullest, d.FullestPercent, state.FullShare)
	}
	return d
}

// vacate finds other disks for the positions of those that leave. A position that is still being
// filled counts too: it moves when that is done.
func vacate(m *topology.Map, f health.Facts, placesOf placesFunc, leaves func(topology.DiskNum) bool) ([]layout.Change, error) {
	return state.Vacate(m, placesOf(m, usedBytes(f)), func(g ashlar.GroupID, position int) bool {
		return !leaves(m.Groups[g].Disks[position])
	})
}

// settled returns the map after the changes that are due anyway, except those of some disks.
func settled(m *topology.Map, f health.Facts, except []bool, placesOf placesFunc) *topology.Map {
	changes, _ := vacate(m, f, placesOf, func(n topology.DiskNum) bool { return !except[n] }) // a table with too few disks stays as it is
	if len(changes) == 0 {
		return m
	}
	after := with(m, changes)
	for _, c := range changes {
		if g := &after.Groups[c.Group]; g.Fill(c.Position) == nil {
			g.Fills = append(g.Fills, topology.Fill{Position: uint8(c.Position), From: c.From})
		}
	}
	return after
}

// fullest finds the disk with the least free space after the changes.
func (d *Drain) fullest(m *topology.Map, f health.Facts, changes []layout.Change) {
	usage := state.Project(m, usedBytes(f))
	used := usage.Bytes
	gets := map[topology.DiskNum]bool{}
	for _, c := range changes {
		used[c.To] += usage.PositionOn(m.Disks[c.To].Medium)
		gets[c.To] = true
	}
	for n := range gets {
		full := int(used[n] * 100 / max(m.Disks[n].Bytes, 1))
		if d.Fullest == "" || full > d.FullestPercent || full == d.FullestPercent && m.Disks[n].Name < d.Fullest {
			d.Fullest, d.FullestPercent = m.Disks[n].Name, full
		}
	}
}

func set(m *topology.Map, disks []topology.DiskNum) []bool {
	in := make([]bool, len(m.Disks))
	for _, n := range disks {
		in[n] = true
	}
	return in
}

func one(b bool) int {
	if b {
		return 1
	}
	return 0
}
