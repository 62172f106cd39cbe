package segment

import (
	"context"
	"fmt"
	"slices"

	"github.com/minio/crc64nvme"

	"ashlar"
	"ashlar/segment/format"
)

// Report is what Verify found in one segment.
type Report struct {
	// Sealed is false for a segment that is still open, of which the records that
	// are stored now were checked, and for one that holds none.
	Sealed bool
	// Records and Bytes were read and match their checksums.
	Records int
	Bytes   int64
	// Bad lists the stored pieces that do not: reading them is Corrupt. They
	// should be appended again from their stripe.
	Bad []Key
	// SumMatches says whether the checksum of the whole segment matches; if not
	// and nothing is bad, the damage lies in dead records or padding. An open
	// segment has none.
	SumMatches bool
}

// Verify reads segment number i, from 0 to Usage().SegmentsTotal-1, and checks
// every record in it. Kinds: Invalid (no such segment), Unavailable.
func (l *Log) Verify(ctx context.Context, i int) (Report, error) {
	return l.VerifyPaced(ctx, i, func(int) {})
}

// VerifyPaced is Verify for those who must not take the device from others: it
// calls pace before each device read of the segment with the number of bytes,
// about one window at a time. Each byte is read once, for the records and the
// sum together, unless the sum does not match. A segment that compaction wants to free meanwhile is left, with an
// empty report.
func (l *Log) VerifyPaced(ctx context.Context, i int, pace func(bytes int)) (Report, error) {
	if i < 0 || i >= len(l.table) {
		return Report{}, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Invalid, nil)
	}
	s := &l.table[i]
	s.pins.Add(1)
	defer s.pins.Add(-1)
	rep := Report{Sealed: s.is(segSealed)}
	if !rep.Sealed && !s.is(segOpen) {
		return Report{}, nil
	}
	life := l.life(i)
	var trailer format.Trailer // zero if there is none
	if rep.Sealed {
		if t, err := l.trailer(ctx, i); err == nil && t.Life == life {
			trailer = t
		}
	}
	entries, err := l.listed(ctx, i, &trailer)
	if err != nil {
		return rep, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	sum := runningSum{end: int64(trailer.End)}
	w := l.verifyWindow(ctx, i, entries, &sum, pace)
	if sum.end > 0 {
		_, _ = w.span(0, 1) // the sum begins before the first record; an error comes again below
	}
	for _, e := range entries {
		if !s.is(segSealed) && !s.is(segOpen) {
			return Report{}, nil
		}
		if c, ok := recordAt(w, int64(e.Offset), life); ok && !c.bad && c.entry == e {
			rep.Records++
			rep.Bytes += e.TotalBytes()
			continue
		}
		if ctx.Err() != nil {
			return rep, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, context.Cause(ctx))
		}
		x := row{e, uint32(i), life.Generation}
		if cur, err := l.lookup("verify", x.key()); err == nil && e.Type == format.Piece && cur.same(&x) {
			rep.Bad = append(rep.Bad, x.key())
		}
	}
	if len(entries) > 0 && (s.is(segSealed) || s.is(segOpen)) {
		if err := l.mendHeader(ctx, i, life); err != nil {
			return rep, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
		}
	}
	if rep.Sealed && !s.is(segSealed) {
		return Report{}, nil
	}
	if sum.end == 0 {
		return rep, nil
	}
	if rep.SumMatches = sum.at == sum.end && sum.sum == trailer.SegmentSum; !rep.SumMatches {
		// Bytes were skipped behind a bad record, or changed on their way, or the header was mended.
		w.view = nil
		again, err := segmentSum(w, sum.end)
		if ctx.Err() != nil {
			return rep, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, context.Cause(ctx))
		}
		rep.SumMatches = err == nil && again == trailer.SegmentSum
	}
	return rep, nil
}

// verifyBytes is the length of one read of Verify: on a hard disk it takes longer than the seek.
const verifyBytes = 4 * ashlar.MiB

// verifyWindow is a view of the written part of a segment that feeds sum with what it reads.
func (l *Log) verifyWindow(ctx context.Context, i int, entries []format.Entry, sum *runningSum, pace func(bytes int)) *window {
	end := sum.end
	for _, e := range entries {
		end = max(end, int64(e.Offset)+e.TotalBytes())
	}
	end = min(format.AlignUp(end, int64(l.block)), l.segBytes)
	read := l.segmentReader(ctx, i)
	return &window{
		block: int64(l.block), limit: end, buf: aligned(int(min(verifyBytes, end)), l.block), trust: l.opt.hooks.trust,
		read: func(p []byte, off int64) error {
			pace(len(p))
			err := read(p, off)
			if err == nil {
				sum.add(p, off)
			}
			return err
		},
	}
}

// runningSum is the checksum of the bytes [0, at) of a segment, which end at end.
type runningSum struct {
	sum     uint64
	at, end int64
}

// add takes of the bytes at off those that follow what is summed.
func (s *runningSum) add(p []byte, off int64) {
	if to := min(off+int64(len(p)), s.end); off <= s.at && s.at < to {
		s.sum, s.at = crc64nvme.Update(s.sum, p[s.at-off:to-off]), to
	}
}

// mendHeader writes the header of a segment with records anew if no copy of it is there.
// Nobody misses it while the index lives; without the index and a footer the records
// could not be found. The segment is pinned, so that its life cannot end meanwhile.
func (l *Log) mendHeader(ctx context.Context, i int, life format.Life) error {
	buf, p, err := l.fetch(ctx, l.offset(i), 2*int64(l.block))
	if err != nil {
		return err
	}
	defer putBuffer(buf)
	for _, copied := range [][]byte{p, p[l.block:]} {
		if h, err := format.DecodeHeader(copied); err == nil && h.Life == life {
			return nil
		} else if err == nil && h.Disk == life.Disk && int(h.Segment) == i && h.Generation > life.Generation {
			return nil // Open could not read it, and took an earlier life from the records
		}
	}
	l.opt.Log.Warn("segment: the header is lost and rewritten", "disk", l.opt.Disk, "segment", i)
	head := aligned(2*l.block, l.block)
	l.encodeHeader(head, i, life, format.Open)
	if _, err := l.dev.WriteAt(head, l.offset(i)); err != nil {
		return err
	}
	return l.flushing.flush(l, false)
}

// listed is the records that a segment should hold: those of its footer or, if
// it is open or its footer damaged, those that the index knows of. A scan would
// pass over the records whose headers are damaged as well.
func (l *Log) listed(ctx context.Context, i int, t *format.Trailer) ([]format.Entry, error) {
	life := l.life(i)
	if t.Life == life {
		if entries, err := l.footer(ctx, i, t); err == nil {
			return entries, nil
		}
	}
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return nil, errClosed
	}
	var list []format.Entry
	err := l.index.rows(func(r *row, _ bool) (bool, error) {
		if r.segment == uint32(i) && r.generation == life.Generation {
			list = append(list, r.Entry)
		}
		return true, ctx.Err()
	})
	slices.SortFunc(list, func(a, b format.Entry) int { return int(a.Offset) - int(b.Offset) })
	return list, err
}
