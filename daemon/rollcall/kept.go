package rollcall

// Stripes that a host keeps from one comparison of its pending checks to the next.
//
// A check takes several comparisons if a stripe is young, or a disk is offline or silent. Meanwhile an earlier
// position may get its piece, after its own host has ended the check. That host compares the late piece only some
// seconds later. If the stripe were delegated to it, the cluster would be HEALTHY until then, whatever else the
// stripe lacks. So the host that was responsible for the stripe stays so.

import (
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// keptMax bounds the kept stripes. Further ones, and all after a restart, rely on the comparison of late pieces.
const keptMax = 1 << 16

// keepIncomplete keeps the stripes that could get an earlier holder, if the comparison is for pending checks.
func (c *comparison) keepIncomplete(stripes []*candidate) {
	if c.kept == nil {
		return
	}
	for _, s := range stripes {
		lacksEarlier := len(s.missing) > 0 && slices.Min(s.missing) < s.position()
		if lacksEarlier && !s.preceded && len(c.kept) < keptMax {
			c.kept[s.Stripe] = true
		}
	}
}

// releaseKeptLocked forgets the stripes whose disks have all been checked.
func (r *Roll) releaseKeptLocked(m *topology.Map) {
	isPending := func(n topology.DiskNum) bool {
		_, ok := r.mu.state.pending[m.Disks[n].ID]
		return ok
	}
	maps.DeleteFunc(r.kept, func(id ashlar.StripeID, _ bool) bool {
		_, g := m.Group(id)
		return !slices.ContainsFunc(g.Disks, isPending)
	})
}
