package repair

// Pieces whose position is full. They go to a handoff disk, whose host moves them once there is space.

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// put stores a piece on one disk.
func (w *work) put(ctx context.Context, at topology.Seat, piece *wire.Piece) error {
	host, err := w.q.cfg.Dial(at.Host)
	if err != nil {
		return err
	}
	piece.Disk = at.Disk
	return host.PutPiece(ctx, piece)
}

// handOff returns the handoff disk that has the piece now, and whether it was written for that. It returns
// the position's error if no suitable disk takes it.
func (w *work) handOff(ctx context.Context, piece *wire.Piece, full error) (_ topology.Seat, written bool, _ error) {
	i := int(piece.Index)
	if w.handoffs == nil {
		w.findHandoffs()
	}
	for _, at := range w.elsewhere(i) {
		if w.check(i, at) == nil {
			return at, false, nil
		}
	}
	for ctx.Err() == nil {
		n, found := w.handoffs.InsteadOfFull(i)
		if !found {
			break
		}
		if at := locate.Disk(w.m, n); w.lacksOthers(ctx, at, i) && w.put(ctx, at, piece) == nil {
			return at, true, nil
		}
	}
	return topology.Seat{}, false, full
}

// findHandoffs looks for the pieces that were handed off before.
func (w *work) findHandoffs() {
	miss := w.job.missed
	w.search()
	w.handoffs = locate.NewHandoffs(w.m, miss.Stripe, miss.Code)
	for i := range miss.Code.Pieces() {
		for _, at := range w.elsewhere(i) {
			_, n := w.m.DiskByID(at.Disk)
			w.handoffs.Holds(n, i)
		}
	}
}

// elsewhere returns the handoff disks on which a search has found a piece.
func (w *work) elsewhere(i int) []topology.Seat {
	id := w.job.missed.Stripe
	mapped := locate.Piece(w.m, id, i).Live
	return slices.DeleteFunc(w.q.find.Piece(w.m, id, i).Live, func(at topology.Seat) bool { return slices.Contains(mapped, at) })
}

// lacksOthers reports whether a disk confirms that it has no piece of the stripe but piece i. The search may be
// seconds old, and ignores the previous disks of positions.
func (w *work) lacksOthers(ctx context.Context, at topology.Seat, i int) bool {
	others := make([]wire.PieceID, 0, ashlar.PiecesMax)
	for other := range w.job.missed.Code.Pieces() {
		if other != i {
			others = append(others, w.id(other))
		}
	}
	has, err := peer.Has(ctx, w.q.cfg.Dial, at, lookupMax, others...)
	return err == nil && !slices.Contains(has, true)
}
