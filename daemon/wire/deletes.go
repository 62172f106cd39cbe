package wire

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"ashlar"
)

// DeletePiecesMax is the most ids of one DeletePieces.
const DeletePiecesMax = 1024

// singleDeletesMax bounds the calls at once for the pieces that a batch has left: each has a connection.
const singleDeletesMax = 4

// DeletePieces deletes pieces of one disk together, so that their tombstones share a flush.
// It returns the result of DeletePiece for each.
func DeletePieces(ctx context.Context, host Pieces, disk ashlar.DiskID, epoch ashlar.Epoch, ids []PieceID) []error {
	errs, done := make([]error, len(ids)), make([]byte, len(ids))
	var singles errgroup.Group
	if remote, ok := host.(*bytesConn); ok {
		singles.SetLimit(singleDeletesMax)
		got, err := remote.simple(ctx, callPurge, deleteManyRequest(&disk, &epoch, &ids), nil, len(ids))
		switch {
		case err == nil && len(got) == len(ids):
			done = got // the others are sent again, to learn why they failed
		case err != nil:
			for i := range errs {
				errs[i] = err
			}
			return errs
		}
	}
	for i, id := range ids {
		if done[i] == 0 {
			singles.Go(func() error { errs[i] = host.DeletePiece(ctx, disk, epoch, id); return nil })
		}
	}
	_ = singles.Wait() // the results are in errs
	return errs
}

func deleteManyRequest(disk *ashlar.DiskID, epoch *ashlar.Epoch, ids *[]PieceID) message {
	return func(c *codec) { c.raw(disk[:]); integer(c, epoch); list(c, ids, pieceIDBytes, c.pieceID) }
}

// deleteMany responds with a byte for each piece: 1 if its absence is durable.
func (h *bytesHandler) deleteMany(in *incoming) error {
	var disk ashlar.DiskID
	var epoch ashlar.Epoch
	var ids []PieceID
	return in.respond(deleteManyRequest(&disk, &epoch, &ids), func(ctx context.Context) ([]byte, error) {
		if len(ids) > DeletePiecesMax {
			return nil, ashlar.E(in.op, "", ashlar.Invalid, fmt.Errorf("%d ids, at most %d", len(ids), DeletePiecesMax))
		}
		done := make([]byte, len(ids))
		for i, err := range DeletePieces(ctx, h.cfg.Pieces, disk, epoch, ids) {
			if err == nil {
				done[i] = 1
			}
		}
		return done, nil
	})
}
