package segment

// Reads that fail during Open.
//
// After each failed read, Open reads a block that it has read before. If that fails too, the device
// has an outage, and Open fails before it concludes anything. A bad block is never an outage. Local
// damage may still pass. So a segment in which it may hide unknown records is neither sealed nor freed, and
// every Open tries it again (searched.go). Until one succeeds, the segment is
//   - segOpen, without a writer, if its life is known. The records that were found can be read;
//   - segLost otherwise.
//
// Meanwhile the log lacks the unreadable records, unless the index has them. For their keys it is like
// a disk that was offline: it may miss a piece, or have one that was deleted. A piece that reappears
// stays deleted as long as compaction has not removed its tombstone. Nobody knows those keys, so
// the log counts as set back, and the cluster checks all of its pieces.

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/segment/format"
)

// An unreadable record or header may have a greater number than all that were found. The numbers of a
// run begin this far beyond those, so that an old record cannot supersede a new one once it is readable.
const (
	sequenceGap   = 1 << 36
	generationGap = 1 << 16
)

// asideOffset is added to Sequence while a segment is set aside. The quorum stores that number, so it sees
// a decrease once the segment is readable, even if the index is lost or the next run ends before it reports.
const asideOffset = 1 << 52

var errReappeared = errors.New("a segment that could not be read has pieces that the index lacks")

// watchForOutage makes an outage of the device cancel the recovery. The caller calls stop once
// recovery reads no more.
func (r *recovery) watchForOutage() (stop func()) {
	l := r.log
	var cancel context.CancelCauseFunc
	r.ctx, cancel = context.WithCancelCause(r.ctx)
	l.checkOutage = func(ctx context.Context) {
		if err := l.probe(ctx); err != nil && ctx.Err() == nil {
			cancel(fmt.Errorf("the device has stopped serving reads: %w", err))
		}
	}
	return func() {
		l.checkOutage = nil
		cancel(nil)
	}
}

// knowsAllRecords reports whether the scan of segment i and the index together have all of its records.
// End is the result of indexedEnd if that was needed, or 0.
func (r *recovery) knowsAllRecords(i int, c *contents) (end int64, all bool, err error) {
	l, v, f := r.log, &c.verdict, &c.found
	if f.unreadable+v.failedReads() > 0 {
		return 0, false, nil
	}
	if !r.known || l.table[i].wasSetAside() {
		return 0, v.badHeaders < 2 && !f.mayHideRecords(0), nil // unreadable headers may be of a later life
	}
	if !f.mayHideRecords(0) {
		return 0, true, nil
	}
	end, err = l.indexedEnd(r.ctx, i)
	if r.ctx.Err() != nil {
		return 0, false, l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, context.Cause(r.ctx))
	}
	return end, end > 0 && !f.mayHideRecords(end), l.wrapIndex("open", "", err)
}

// isWritersSegment reports whether a known index has that life of segment i as a writer left it.
func (r *recovery) isWritersSegment(i int, life format.Life) bool {
	s := &r.log.table[i]
	return r.known && s.is(segOpen) && !s.wasSetAside() && life == r.log.life(i)
}

// indexedEnd returns the end of the last batch that the index has in a writer's segment, or 0. A writer enters
// whole batches in order, so the index lacks nothing before that.
func (l *Log) indexedEnd(ctx context.Context, i int) (int64, error) {
	entries, err := l.indexed(ctx, i)
	if err != nil || len(entries) == 0 {
		return 0, err
	}
	last := entries[len(entries)-1]
	return format.AlignUp(int64(last.Offset)+last.TotalBytes(), int64(l.block)), nil
}

// enterDoubtful enters the pieces of last batches that have a bad block, so that their other cells can be
// read. Such a piece may never have been acknowledged, so it does not replace another one.
func (r *recovery) enterDoubtful() error {
	for _, s := range r.seals {
		for _, e := range s.found.doubtful {
			_, stored, err := r.log.findPiece("open", Key{e.Stripe, e.Piece})
			if err == nil && !stored {
				err = r.sink(s.segment, s.life, []format.Entry{e}, nil) // the sweep adds it to the footer
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// setAside keeps segment i from being written, as segOpen or segLost, and enters the records that were found.
func (r *recovery) setAside(i int, state segState, life format.Life, f *found) error {
	l := r.log
	l.opt.Log.Error("segment: a segment cannot be read completely and is left alone until the next start",
		"disk", l.opt.Disk, "segment", i, "records", len(f.entries))
	r.aside, r.asideChanged = append(r.aside, i), true
	l.table[i].marks.Or(markUnlisted) // so that undo does not take the missing footer for damage
	l.table[i].state.Store(uint32(state))
	l.table[i].end.Store(uint32(f.end))
	// The row goes first, or after a crash the records might seem to be a writer's: see knowsAllRecords.
	if err := r.sink(i, life, nil, &segRow{state, life.Generation, life.Salt, uint32(f.end), f.top}); err != nil || len(f.entries) == 0 {
		return err
	}
	return r.sink(i, life, f.entries, nil)
}

// wasSetAside reports whether an earlier Open has set the segment aside. It needs the values of the
// index, in which the row of a writer has no end.
func (s *segment) wasSetAside() bool {
	return s.is(segLost) || s.is(segOpen) && s.end.Load() != 0
}

// reportAsSetBack makes the log count as set back after the search of a segment that is set aside, or was
// until now. The first may hide pieces, and the second may have revealed deletes. Either way, sequenceGap
// hides a real set-back. It does the same for a copy of the device whose missing records are unknown.
// The number is beyond the reach of this run, so that no append can hide the decrease.
// A read-only log leaves the report to the next writable one: it notes no search, so that one repeats it.
func (r *recovery) reportAsSetBack() {
	l := r.log
	if len(r.aside) > 0 {
		l.sequenceOffset = asideOffset
	}
	if (r.asideChanged || r.otherCopy || l.opt.CopiedInUse || l.opt.SetBack) && !l.opt.ReadOnly {
		l.setBackFrom = max(l.setBackFrom, r.top+sequenceGap+l.sequenceOffset)
	}
}

// noteInterruptedMove lets undo free a segment that was set aside, if it was the last free one. Then
// even its unreadable records are copies. That is certain only if no other segment is set aside,
// because such a one may be free or newer.
func (r *recovery) noteInterruptedMove() {
	l := r.log
	if len(r.aside) != 1 || !l.table[r.aside[0]].is(segOpen) {
		return
	}
	last := &l.table[r.aside[0]]
	for i := range l.table {
		if s := &l.table[i]; s.is(segFree) || s.generation.Load() > last.generation.Load() {
			return
		}
	}
	l.compact.asideCopies = last
}

// searchAgain examines a segment that a known index has as segLost. If its headers have become
// readable, the comparison has the index rebuilt.
func (r *recovery) searchAgain(i int) error {
	v, err := r.examine(r.ctx, i)
	if err == nil {
		err = r.compare(i, v)
	}
	if err != nil {
		return err
	}
	r.replayed[i] = true
	r.stats.unreadable += v.unreadable
	if stays, err := r.staysAside(i, v); err != nil || stays {
		return err
	}
	return r.salvage(i, v)
}

// checkReappeared has the index rebuilt if segment i was set aside and holds a piece of an unknown
// key. The index drops a tombstone that hides nothing, so only the device tells whether there is one.
func (r *recovery) checkReappeared(i int, c *contents) error {
	if !r.log.table[i].wasSetAside() {
		return nil
	}
	for _, e := range slices.Concat(c.entries, c.found.entries, c.found.doubtful) {
		_, known, err := get(r.log.index.db, Key{e.Stripe, e.Piece})
		if err != nil {
			return err
		}
		if !known && e.Type == format.Piece {
			return errReappeared
		}
	}
	return nil
}
