package repair

// Pieces whose position is full. They go to a handoff disk, whose host moves them once there is space.

import (
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// parkingBackoff is the pause between looks at pieces that wait for space, which may take months.
var parkingBackoff = ashlar.Backoff{Min: pauseMin, Max: 15 * time.Minute}

// parking is the rest of a stripe whose missing pieces are all intact on handoff disks. A new map ends it, because
// a disk may have failed or got space. So does another missing piece.
type parking struct {
	epoch ashlar.Epoch
	until time.Time
}

func (p parking) holds(m *topology.Map, now time.Time) bool {
	return p.epoch == m.Epoch && now.Before(p.until)
}

// park notes that piece i is intact on a handoff disk. The stripe rests once that is so for all missing pieces.
func (w *work) park(i int) {
	w.parked[i] = true
	w.q.mu.Lock()
	defer w.q.mu.Unlock()
	if j := w.q.mu.stripes[w.job.missed.Stripe]; j != nil && j.missing == w.parked {
		j.parking = parking{w.m.Epoch, time.Now().Add(parkingBackoff.Pause(w.job.failures))}
	}
}

func (w *work) positionNearlyFull(i int) bool {
	disk, _ := w.m.DiskByID(w.seat(i).Disk)
	return disk != nil && disk.NearlyFull
}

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
