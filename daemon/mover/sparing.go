package mover

// Copying from a drive with bad sectors can take far longer than rebuilding its pieces from the other disks. So such a
// drive declines the reads of a move, and repair gets the pieces. The mover reads only those that repair has left.

import (
	"context"
	"errors"

	"ashlar/daemon/internal/peer"
	"ashlar/internal/diskstate"
)

// sparedPiecesMax bounds the pieces that wait for repair only to spare a drive. It is a quarter of repair's queue,
// which must keep capacity for pieces that are lost. The groups of a host share it equally.
const sparedPiecesMax = 50_000

// handover is the reason for which repair has got a piece.
type handover uint8

const (
	notHanded     handover = iota
	handedSpared           // it was not read, and may be intact
	handedDamaged          // a read with full effort has failed
)

func (r *visit) handoverOf(p *displaced) handover {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.repairing[p.Key]
}

func (r *visit) endHandover(p *displaced) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.repairing, p.Key)
}

// awaitsRepair reports whether the local copy of a piece is left alone. A spared one is read as soon as repair has
// failed, because it may be irreplaceable.
func (r *visit) awaitsRepair(p *displaced) bool {
	switch r.handoverOf(p) {
	case handedSpared:
		return r.mover.cfg.Pending != nil && r.mover.cfg.Pending(pieceID(p))
	case handedDamaged:
		return r.repairWaits(p)
	}
	return false
}

// countSpared charges the visit with the spared pieces that repair still has from earlier ones.
func (r *visit) countSpared(all []displaced) {
	for i := range all {
		if p := &all[i]; r.handoverOf(p) == handedSpared && r.awaitsRepair(p) {
			r.sparedLeft--
		}
	}
}

func (r *visit) noteRebuilding(p *displaced, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if errors.Is(err, errRebuilding) && r.repairing[p.Key] != handedDamaged {
		r.rebuilding |= 1 << p.Piece
	}
}

// postpone keeps in postponed the positions that still lack pieces. A rebuild takes many visits, and each would
// otherwise verify all that has arrived.
func (r *visit) postpone(all []displaced) {
	var lacking uint64
	for i := range all {
		if !all[i].arrived {
			lacking |= 1 << all[i].Piece
		}
	}
	r.postponed &= lacking
}

// effortFor returns the effort with which the local copy of a piece is read.
func (r *visit) effortFor(ctx context.Context, p *displaced) (diskstate.Effort, error) {
	switch {
	case r.handoverOf(p) != notHanded && !p.arrived:
		has, err := peer.Has(ctx, r.mover.cfg.Dial, p.dest, callMax, pieceID(p))
		if err == nil && has[0] { // since this visit began, so the next one verifies it
			err = errRebuilding
		}
		return diskstate.FullEffort, err
	case r.handoverOf(p) != notHanded:
		return diskstate.FullEffort, nil
	case p.onPrevious:
		return diskstate.SoundDriveOnly, nil
	}
	return diskstate.SkipSuspected, nil // repair would wait for the move of a handed-off piece that it can read
}

// isSpared reports whether a read with that context may have failed only for the sake of the drive.
func isSpared(ctx context.Context, err error) bool {
	return diskstate.EffortOf(ctx) != diskstate.FullEffort && (errors.Is(err, diskstate.ErrBadBlock) || errors.Is(err, diskstate.ErrDeclined))
}
