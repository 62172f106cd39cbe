package segment

// A write can be acknowledged while a disk's warning (unawaited.go) is still on its way. If the disk is full and no
// other can take that piece, the stripe would lack it until somebody frees space. So a full log lends urgent
// repairs a part of the journal's reserve. They never get the space of tombstones.
//
// Only pieces that were first written since Open can borrow, so that restarts do not lend again and again.

import (
	"context"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/segment/format"
)

// loanShare bounds the loan to a quarter of a segment. That is half of what the journal has in a writer's reserve.
const loanShare = 4

// loan is the space that repairs have taken since the reserve was last complete.
type loan struct {
	opened time.Time
	bytes  atomic.Int64
}

// storePiece stores a record, on loan if the log is full and the record may borrow.
func (l *Log) storePiece(ctx context.Context, rec *Record, bytes int64) error {
	padded := format.AlignUp(bytes+format.BatchBytes, int64(l.block)) // it may be alone in its batch
	pending := l.pending.Add(padded)
	defer l.pending.Add(-padded)
	if rec.Unawaited && l.mayRunOut(pending) {
		return l.fail("append", rec.Key, ashlar.Full, errMayRunOut)
	}
	err := l.store(ctx, "append", rec, rec.Key, bytes, urgent(rec))
	switch {
	case rec.Stripe.IsJournal():
	case err == nil && l.loan.bytes.Load() > 0 && l.freeSegments() >= l.reserve():
		l.loan.bytes.Store(0)
	case ashlar.Is(err, ashlar.Full) && ashlar.IOClassOf(ctx) == ashlar.IOUrgentRepair && l.borrow(rec, padded):
		if err = l.store(ctx, "append", rec, rec.Key, bytes, true); ashlar.Is(err, ashlar.Full) {
			l.loan.bytes.Add(-padded)
		}
	}
	return err
}

// borrow adds a record to the loan, if that has space for it.
func (l *Log) borrow(rec *Record, bytes int64) bool {
	if rec.Written.Before(l.loan.opened) {
		return false
	}
	limit := l.segBytes / loanShare
	if l.opt.Space != nil { // a file with little data has a smaller reserve, of which the journal keeps half
		limit = min(limit, l.space.journal.Load()-bytes)
	}
	if l.loan.bytes.Add(bytes) > limit {
		l.loan.bytes.Add(-bytes)
		return false
	}
	return true
}
