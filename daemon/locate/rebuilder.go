package locate

import (
	"encoding/binary"

	"ashlar"
	"ashlar/placement/topology"
)

// Rebuilder returns the position whose host rebuilds the lost pieces of a stripe. The stripes
// of a placement group are divided evenly among its positions that are up and not being filled.
// It is false if there is none.
func Rebuilder(m *topology.Map, s ashlar.StripeID, code ashlar.Code) (position int, ok bool) {
	_, g := m.Group(s)
	var space [ashlar.PiecesMax]uint8
	survivors := space[:0]
	for i, n := range g.Disks[:min(code.Pieces(), len(g.Disks))] {
		if m.Live(n) && g.Fill(i) == nil {
			survivors = append(survivors, uint8(i))
		}
	}
	if len(survivors) == 0 {
		return 0, false
	}
	// These bits of the id are part of its hash, but not of its placement group.
	return int(survivors[binary.BigEndian.Uint32(s[4:8])%uint32(len(survivors))]), true
}
