package recovery

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// lookupMax bounds the wait for one disk.
const lookupMax = 5 * time.Second

// countPieces asks the disks of a stripe for their pieces, so that a version does not keep those that a rewrite in
// another history has freed. A disk that does not respond counts as neither, and never stops the recovery.
func (r *Run) countPieces(ctx context.Context, s ashlar.Stripe) (held, lacking int) {
	m := r.Place.Map()
	for i := range s.Code.Pieces() {
		position := m.Seat(s.ID, i)
		if !position.Live {
			continue
		}
		_, filling := m.Before(s.ID, i)
		switch has, err := r.hasPieces(ctx, position, wire.PieceID{Stripe: s.ID, Index: uint8(i)}); {
		case err != nil:
		case slices.Contains(has, true):
			held++
		case !filling:
			lacking++
		}
	}
	return held, lacking
}

func (r *Run) hasPieces(ctx context.Context, position topology.Seat, ids ...wire.PieceID) ([]bool, error) {
	host, err := r.Hosts.Pieces(position.Host)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupMax)
	defer cancel()
	return host.HasPieces(ctx, position.Disk, ids)
}
