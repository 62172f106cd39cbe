package census

// A range that lies within one placement group is on a few hosts, but may take a hundred pages.
// Asking every host for every page would make a check grow with the square of the cluster.

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// holders returns the hosts that have a piece between two ids.
func (s *share) holders(ctx context.Context, m *topology.Map, from, to ashlar.StripeID) map[ashlar.HostID]bool {
	hosts := map[ashlar.HostID]bool{}
	for _, l := range s.list(ctx, m, wire.ListRequest{From: from, To: to, Max: 1}, nil) {
		if len(l.Pieces) > 0 {
			hosts[l.host] = true
		}
	}
	return hosts
}

// asked returns a function that reports whether a host is asked for the page that begins at from. A host is
// if it is among the holders, or has a position in that placement group: pieces may have moved to it since
// the holders were found. If holders is nil, every host is asked.
func asked(m *topology.Map, from ashlar.StripeID, holders map[ashlar.HostID]bool) func(ashlar.HostID) bool {
	var disks []topology.DiskNum
	for g := int(from.Group(m.Settings.GroupBits)); g < len(m.Groups); g += m.TableLen() {
		disks = append(disks, m.Groups[g].Holders()...)
	}
	return func(id ashlar.HostID) bool {
		return holders == nil || holders[id] || slices.ContainsFunc(disks, func(n topology.DiskNum) bool { return m.Disks[n].Host == id })
	}
}
