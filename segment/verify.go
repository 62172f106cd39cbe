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
	// Damaged lists those of them that the log has reported as damage, because the medium is at fault.
	Damaged []Key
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
// empty report. In a segment with a known bad block, only the stored pieces are read.
func (l *Log) VerifyPaced(ctx context.Context, i int, pace func(bytes int)) (Report, error) {
	if i < 0 || i >= len(l.table) {
		return Report{}, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Invalid, nil)
	}
	s := &l.table[i]
	s.pins.Add(1)
	defer s.pins.Add(-1)
	v := verification{log: l, segment: i, report: Report{Sealed: s.is(segSealed)}}
	if !v.inUse() {
		return Report{}, nil
	}
	v.life = l.life(i)
	if err := v.run(skippingSuspected(ctx), pace); err != nil {
		return v.report, l.fail("verify", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	if !v.inUse() {
		return Report{}, nil
	}
	return v.report, nil
}

// verification is the work of Verify on one pinned segment.
type verification struct {
	log     *Log
	segment int
	life    format.Life
	window  *window
	sum     runningSum
	report  Report
}

func (v *verification) inUse() bool {
	s := &v.log.table[v.segment]
	return s.is(segOpen) || s.is(segSealed)
}

func (v *verification) run(ctx context.Context, pace func(bytes int)) error {
	l, s := v.log, &v.log.table[v.segment]
	v.awaitBudget(ctx, l.segBytes-int64(l.block), int64(l.block))
	trailer, entries, ok := l.readFooter(ctx, v.segment)
	if !ok {
		var err error
		if entries, err = l.indexed(ctx, v.segment); err != nil {
			return err
		}
	}
	if v.report.Sealed { // the index also has the records of a failed write
		entries = slices.DeleteFunc(entries, func(e format.Entry) bool { return e.Offset >= s.end.Load() })
	}
	v.sum.end = int64(trailer.End)
	v.window = l.verifyWindow(ctx, v.segment, entries, &v.sum, pace)
	read := v.window.read
	v.window.read = func(p []byte, off int64) error {
		v.awaitBudget(ctx, off, int64(len(p)))
		return read(p, off)
	}
	if v.sum.end > 0 && !s.marked(markBadBlock) {
		_, _ = v.window.span(0, 1) // the sum begins before the first record; an error comes again below
	}
	for _, e := range entries {
		if !v.inUse() || ctx.Err() != nil {
			break
		}
		v.checkRecord(row{e, uint32(v.segment), v.life.Generation})
	}
	if len(entries) > 0 && v.inUse() && ctx.Err() == nil {
		if err := v.checkHeaders(ctx, v.sum.matches(&trailer)); err != nil {
			return err
		}
	}
	if v.window.metBadBlock && !s.marked(markBadBlock) { // between the records
		l.damagedAt(v.segment, 0, true)
	}
	if v.sum.end > 0 && v.inUse() && !s.marked(markBadBlock) {
		v.checkSum(&trailer)
	}
	return context.Cause(ctx)
}

// checkRecord reads a record up to its first damage.
func (v *verification) checkRecord(x row) {
	l, w, s := v.log, v.window, &v.log.table[v.segment]
	if s.marked(markBadBlock) {
		w.careful = w.limit
		if !l.isStored(&x) {
			return
		}
	}
	intact := func() bool {
		c, ok := recordAt(w, int64(x.Offset), v.life)
		return ok && !c.bad && c.entry == x.Entry
	}
	badBlocks, errs := w.badBlocks, w.errs
	if intact() {
		s.foundIntact(&x)
		v.report.Records++
		v.report.Bytes += x.TotalBytes()
		return
	}
	stored := l.isStored(&x)
	if stored {
		v.report.Bad = append(v.report.Bad, x.key())
	}
	if w.badBlocks == badBlocks && w.errs == errs { // the bytes may have changed on their way
		w.forget(int64(x.Offset) + x.TotalBytes())
		if intact() {
			return
		}
	}
	if w.errs == errs {
		l.damagedRecord(x, w.badBlocks > badBlocks)
		if stored {
			v.report.Damaged = append(v.report.Damaged, x.key())
		}
	}
}

// checkSum finds wrong bytes between the records.
func (v *verification) checkSum(t *format.Trailer) {
	if v.sum.matches(t) {
		v.report.SumMatches = true
		return
	}
	// Bytes were skipped behind a bad record, or changed on their way.
	v.window.view, v.window.careful = nil, 0
	again, err := segmentSum(v.window, v.sum.end)
	v.report.SumMatches = err == nil && again == t.SegmentSum
	// Only the same sum twice shows what the medium holds. Recovery stores 0 if it could not read everything.
	wrong := err == nil && !v.report.SumMatches && again == v.sum.sum && t.SegmentSum != 0
	if isBadBlock(err) || wrong && !v.log.table[v.segment].marked(markDamaged) {
		v.log.damagedAt(v.segment, 0, !wrong)
	}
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

func (s *runningSum) matches(t *format.Trailer) bool {
	return s.end > 0 && s.at == s.end && s.sum == t.SegmentSum
}

// checkHeaders rewrites the header of a segment with records if both copies are wrong.
// Nobody misses it while the index lives; without the index and a footer the records
// could not be found. If the segment is unchanged since its seal, a crash has torn the header.
func (v *verification) checkHeaders(ctx context.Context, unchanged bool) error {
	l, i := v.log, v.segment
	if l.table[i].marked(markBadHeader) {
		return nil
	}
	found, err := v.hasHeader(ctx)
	if err == nil && !found {
		l.table[i].markDamaged(false)
		if !unchanged {
			l.damagedAt(i, 0, false)
		}
		err = v.rewriteHeader()
	}
	if isBadBlock(err) {
		l.damagedHeader(i)
		return nil
	}
	return err
}

func (v *verification) hasHeader(ctx context.Context) (bool, error) {
	l := v.log
	v.awaitBudget(ctx, 0, 2*int64(l.block))
	buf, p, err := l.fetch(ctx, l.offset(v.segment), 2*int64(l.block))
	if err != nil {
		return false, err
	}
	defer putBuffer(buf)
	for _, copied := range [][]byte{p, p[l.block:]} {
		h, err := format.DecodeHeader(copied)
		// A later one means that Open could not read it, and took an earlier life from the records.
		later := h.Disk == v.life.Disk && int(h.Segment) == v.segment && h.Generation > v.life.Generation
		if err == nil && (h.Life == v.life || later) {
			return true, nil
		}
	}
	return false, nil
}

func (v *verification) rewriteHeader() error {
	l := v.log
	if l.fenced.Load() {
		return nil
	}
	l.opt.Log.Warn("segment: the header is lost and rewritten", "disk", l.opt.Disk, "segment", v.segment)
	head := aligned(2*l.block, l.block)
	l.encodeHeader(head, v.segment, v.life, format.Open)
	if _, err := l.dev.WriteAt(head, l.offset(v.segment)); err != nil {
		return err
	}
	return l.flushing.flush(l, false)
}
