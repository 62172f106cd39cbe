package plan

import (
	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// Moves describes the data that is moving to other disks. Fields are only ever added.
type Moves struct {
	Epoch ashlar.Epoch `json:"epoch"`
	// Filling counts the positions whose new disk still lacks pieces.
	Filling int  `json:"seats_being_filled"`
	Paused  bool `json:"paused"`
	// BudgetBytes may be read and written by each host in a second. The default limits only rewrites and transitions.
	BudgetBytes     uint64 `json:"budget_bytes"`
	BudgetIsDefault bool   `json:"budget_is_default"`
	// Progress is that of the status; nil if nothing moves.
	Progress *health.Progress `json:"progress,omitempty"`
	// Drained are the disks that are being drained.
	Drained []Rest `json:"drained"`
}

// Rest is what a disk that is being drained still holds.
type Rest struct {
	Disk string           `json:"disk"`
	Num  topology.DiskNum `json:"number"`
	// Seats counts its own positions, and Fills those of other disks that are being filled from it.
	Seats int `json:"seats"`
	Fills int `json:"seats_filled_from_it"`
	// DisplacedBytes lie on it and belong on other disks that do not have them. Nil: its
	// host does not know yet.
	DisplacedBytes *uint64 `json:"displaced_bytes"`
	// Safe: nothing is on this disk alone, and nothing comes to it.
	Safe bool `json:"safe_to_pull"`
}

// Moving summarizes what a map and the hosts report about moves, without the progress.
func Moving(m *topology.Map, f health.Facts) Moves {
	r := Moves{
		Epoch: m.Epoch, Paused: m.Settings.MovesPaused, BudgetBytes: Budget(m), BudgetIsDefault: m.Settings.MoveBytes == 0,
		Drained: []Rest{},
	}
	positions, fills := Positions(m), make([]int, len(m.Disks))
	for g := range m.Groups {
		for _, from := range m.Groups[g].Fills {
			r.Filling++
			fills[from.From]++
		}
	}
	for i := range m.Disks {
		d := &m.Disks[i]
		if !d.Drain || d.AutoDrain && m.Host(d.Host) == nil {
			continue
		}
		rest := Rest{Disk: d.Name, Num: topology.DiskNum(i), Seats: positions[i], Fills: fills[i]}
		if there := f.Disks[rest.Num].Displaced; there.Known && m.Live(rest.Num) {
			rest.DisplacedBytes = &there.Bytes
		}
		// The pieces of a disk that is marked out are rebuilt on others. A stripe at risk may still be read from it.
		needed := m.Readable(rest.Num) && f.RepairSurvives != nil && f.RepairSurvives.Disks <= 0
		empty := rest.DisplacedBytes != nil && *rest.DisplacedBytes == 0 || state.Gone(m, rest.Num) && f.Accounted() && !needed
		rest.Safe = rest.Seats == 0 && rest.Fills == 0 && empty && !awaitsRecovery(f)
		r.Drained = append(r.Drained, rest)
	}
	return r
}

// awaitsRecovery reports whether the map or a shard is known to be older than the data disks. A
// piece that seems to be needed by nobody may then get its row or its position back.
func awaitsRecovery(f health.Facts) bool {
	for _, j := range f.Held {
		if j.State == health.JournalNewer {
			return true
		}
	}
	return f.Outdated
}
