package segment

// An empty segment that had bad blocks is quarantined: it is used again only after all of it was written
// and read back. That makes the drive replace the sectors, including those that nobody has met. If it
// cannot, the segment stays out of use and is tested again later, and at each start.
//
// The index has such a segment as free with the end quarantinedEnd, which version 5 ignores. If neither of
// its headers can be written, it remains segFreeing, so that the tombstones of its pieces are kept.

import (
	"context"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/segment/format"
)

const (
	quarantinedEnd = 1
	testBytes      = 4 * ashlar.MiB // written and read back at once

	retestFirst  = time.Hour
	retestFactor = 8
	retestMax    = 30 * 24 * time.Hour
)

// retest says when a quarantined segment is tested. The zero value means at once.
type retest struct {
	segment int
	due     time.Time
	pause   time.Duration // that led to due
}

// quarantine keeps the empty segment i out of use until it has passed a test.
func (c *compactor) quarantine(i int) {
	if was := c.log.table[i].marks.Or(markQuarantined); was&markQuarantined == 0 {
		c.retests = append(c.retests, retest{segment: i})
	}
}

// dueRetest returns the position in retests of a test that is due, or -1.
func (c *compactor) dueRetest() int {
	if c.log.outOfSpace() {
		return -1
	}
	return slices.IndexFunc(c.retests, func(r retest) bool { return !time.Now().Before(r.due) })
}

// runRetest tests a quarantined segment, and releases it if it passes.
func (c *compactor) runRetest(ctx context.Context, position int) error {
	l, r := c.log, &c.retests[position]
	r.pause = min(max(retestFirst, r.pause*retestFactor), retestMax)
	r.due = time.Now().Add(r.pause)
	i, s := r.segment, &l.table[r.segment]
	if s.is(segFreeing) {
		if err := c.free(ctx, i); err != nil || s.is(segFreeing) {
			return err
		}
	}
	switch err := l.testSegment(ctx, i); {
	case isBadBlock(err):
		l.opt.Log.Warn("segment: a segment keeps its bad blocks and stays out of use", "disk", l.opt.Disk, "segment", i, "error", err)
		return l.noteFree(i, l.life(i))
	case err != nil:
		return l.fail("test", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	s.marks.Store(0)
	c.retests = slices.Delete(c.retests, position, position+1)
	if err := l.noteFree(i, l.life(i)); err != nil {
		return err
	}
	c.release(i)
	return nil
}

// noteFree tells the index that segment i is free, and whether it needs a test.
func (l *Log) noteFree(i int, life format.Life) error {
	s := segRow{state: segFree, generation: life.Generation, salt: life.Salt}
	if l.table[i].marked(markBadBlock) {
		s.end = quarantinedEnd
	}
	return l.noteSegment(i, s)
}

// testSegment fills the free segment i with its header and zeros, and reads that back.
func (l *Log) testSegment(ctx context.Context, i int) error {
	p := aligned(int(min(testBytes, l.segBytes)), l.block)
	if life := l.life(i); life.Generation > 0 {
		l.encodeHeader(p, i, life, format.Free)
	}
	for off := l.offset(i); off < l.offset(i+1); off += int64(len(p)) {
		if isClosed(l.closing) {
			return errClosed
		}
		if err := l.testRange(ctx, p, off); err != nil {
			return err
		}
		if l.opt.Space != nil { // the file system may lack the space for a whole segment
			l.discard(i)
		}
		clear(p[:2*l.block])
	}
	l.discard(i)
	return nil
}

func (l *Log) testRange(ctx context.Context, p []byte, off int64) error {
	if err := l.write(p, off, func() {}); err != nil {
		return err
	}
	if err := l.flushing.flush(l, false); err != nil {
		return err
	}
	buf, _, err := l.fetch(ctx, off, int64(len(p)))
	if err == nil {
		putBuffer(buf)
	}
	return err
}
