package health

// A rebuild reads back only samples. Its pieces add no failure tolerance until a pass over their disk has read them.

import (
	"fmt"
	"slices"

	"ashlar/placement/topology"
)

// Verifying is the pass that follows a rebuild.
type Verifying struct {
	// Disks have rebuilt pieces that were not read back yet.
	Disks []string `json:"disks"`
	// Percent is that of the disk whose pass is least advanced.
	Percent uint32 `json:"percent"`
	// Paused: `ashlar scrub pause` holds some of those passes up.
	Paused bool `json:"paused,omitempty"`
}

// verifying returns nil if no live disk has unverified pieces.
func verifying(m *topology.Map, f Facts) *Verifying {
	v := &Verifying{Percent: 100}
	for i, d := range m.Disks {
		if s := f.Disks[topology.DiskNum(i)].Scrub; s.Verifying && m.Live(topology.DiskNum(i)) {
			v.Disks, v.Percent = append(v.Disks, d.Name), min(v.Percent, s.Percent)
			v.Paused = v.Paused || scrubPaused(m, i, f.Now)
		}
	}
	if len(v.Disks) == 0 {
		return nil
	}
	return v
}

// String is the line for people.
func (v *Verifying) String() string {
	text := fmt.Sprintf("the rebuilt pieces on %s: %d %%", few(v.Disks), v.Percent)
	if v.Paused {
		text += ", paused until `" + resumeScrub + "`"
	}
	return text
}

// countUnverified leaves the unverified pieces out. They make no stripe unreadable.
func (c *census) countUnverified(m *topology.Map, f Facts, d drives) {
	unverified := map[int][]topology.DiskNum{}
	for n, disk := range f.Disks {
		for _, group := range m.GroupsIn(disk.Scrub.Unverified) {
			unverified[group] = append(unverified[group], n)
		}
	}
	for group, disks := range unverified {
		g, t := &m.Groups[group], group/m.TableLen()
		missing := make([]bool, len(g.Disks))
		for i, n := range g.Disks {
			missing[i] = slices.Contains(disks, n)
		}
		for _, code := range m.Table(t).Codes() {
			s := spreadOf(m, g, g.Disks[:min(code.Pieces(), len(g.Disks))], missing)
			c.lower(t, d.survives(s, max(s.left(code), 0)))
		}
	}
}
