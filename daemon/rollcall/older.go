package rollcall

// What this package does only for hosts of versions 1 and 2. They know no rebuilders: each takes the
// stripes of which it has the first piece, and no others.

import (
	"context"
	"encoding/binary"

	"ashlar"
	"ashlar/placement/topology"
)

// takesShare reports whether a host acts as a rebuilder. Finding that out may time out, so a host that
// does not is asked only once in a comparison.
func (c *comparison) takesShare(ctx context.Context, id ashlar.HostID) bool {
	if !c.notSharing[id] && !c.r.cfg.Shares(ctx, id) {
		c.notSharing[id] = true
	}
	return !c.notSharing[id]
}

// bootsOf returns a digest of the boots of the hosts that share a group's rebuild. One that restarts may
// run an older release, and drop the stripes that were delegated to it.
func bootsOf(m *topology.Map, g *topology.Group) (sum uint64) {
	if !rebuilding(m, g) {
		return 0
	}
	for _, n := range g.Holders() {
		if h := m.Host(m.Disks[n].Host); h != nil {
			sum += binary.BigEndian.Uint64(h.Boot[8:])
		}
	}
	return sum
}
