package mover

// Copying from a drive with bad sectors can take far longer than rebuilding its pieces from the other disks. So such a
// drive declines the reads of a move, and repair gets the pieces. The mover reads only those that repair has left.

import (
	"context"
	"errors"

	"ashlar/daemon/internal/peer"
	"ashlar/internal/diskstate"
)

// effortFor returns the effort with which the local copy of a piece is read.
func (r *visit) effortFor(ctx context.Context, p *displaced) (diskstate.Effort, error) {
	switch {
	case r.isRepairing(p) && !p.arrived:
		has, err := peer.Has(ctx, r.mover.cfg.Dial, p.dest, callMax, pieceID(p))
		if err == nil && has[0] { // since this visit began, so the next one verifies it
			err = errRebuilding
		}
		return diskstate.FullEffort, err
	case r.isRepairing(p):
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
