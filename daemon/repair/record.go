package repair

// A stripe is queued with what its reporter knew: erasure code, length and perhaps the owner. This file
// completes and corrects that from the records of its pieces.

import (
	"context"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
)

// Deleting is called before a piece is deleted from a disk of this host. If its stripe waits
// without an owner, this is the last chance to read that from a record: later, only a walk through
// all rows could tell the deletion from a loss.
func (q *Queue) Deleting(ctx context.Context, host wire.Pieces, at wire.PieceRange) {
	if owner, queued := q.queuedOwner(at.Stripe); !queued || owner != (ashlar.Owner{}) {
		return
	}
	if told, err := host.DescribePiece(diskstate.WithEffort(ctx, diskstate.SkipSuspected), at); err == nil {
		q.correct(told)
	}
}

func (q *Queue) queuedOwner(id ashlar.StripeID) (owner ashlar.Owner, queued bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if j := q.mu.stripes[id]; j != nil {
		return j.missed.Owner, true
	}
	return owner, false
}

// correct replaces what was reported about a queued stripe by what one of its records says.
func (q *Queue) correct(told wire.Piece) {
	for i := told.Code.Pieces(); i < ashlar.PiecesMax; i++ {
		q.forget(wire.PieceID{Stripe: told.Stripe, Index: uint8(i)})
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.mu.stripes[told.Stripe]
	if j == nil || q.mu.closed {
		return
	}
	j.missed.Code, j.missed.StripeBytes, j.missed.Owner, j.missed.Written = told.Code, told.StripeBytes, told.Owner, told.Written
	j.weight.epoch = 0
	for i, missing := range j.missing {
		if missing {
			miss := j.missed
			miss.Index = uint8(i)
			q.storeLocked(miss)
		}
	}
}

// misreported compares the report with the record of a piece that was read, or was too short, and corrects the
// queue if they differ. A report from a read takes its erasure code and length from a gateway's request. A
// piece that was rebuilt with wrong ones would be wrong, and still pass every checksum. Doubt is the error that
// has prevented the comparison for such a report.
func (w *work) misreported() (wrong bool, doubt error) {
	miss := &w.job.missed
	for i := range miss.Code.Pieces() {
		if !w.used[i] && !w.short[i] {
			continue
		}
		told, err := w.describe(i)
		if err != nil {
			if miss.Written.IsZero() && !ashlar.Is(err, ashlar.Corrupt) {
				doubt = err
			}
			continue
		}
		if told.Code != miss.Code || told.StripeBytes != miss.StripeBytes {
			w.q.cfg.Log.Warn("repair: a stripe was reported with a wrong code or length", "stripe", miss.Stripe,
				"code", miss.Code, "bytes", miss.StripeBytes)
			w.q.correct(told)
			return true, nil
		}
		w.confirmed = true
		if told.Owner != (ashlar.Owner{}) {
			miss.Owner, miss.Written = told.Owner, told.Written
		}
		return false, nil
	}
	return false, doubt
}
