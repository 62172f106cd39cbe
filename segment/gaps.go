package segment

// What a scan can tell about the places where it found no record.

import (
	"slices"

	"ashlar/segment/format"
)

// extent is the bytes [from, to) of a segment.
type extent struct{ from, to int64 }

type extents []extent

func (all extents) overlap(from, to int64) bool {
	return slices.ContainsFunc(all, func(e extent) bool { return max(e.from, from) < min(e.to, to) })
}

// from returns the parts at or after an offset.
func (all extents) from(off int64) (parts extents) {
	for _, e := range all {
		if e.to > off {
			parts = append(parts, extent{max(e.from, off), e.to})
		}
	}
	return parts
}

// skipFailed notes that the block at pos has failed with err, and returns the next one.
func (w *window) skipFailed(pos int64, err error) int64 {
	pos &^= w.block - 1
	if isBadBlock(err) {
		if n := len(w.bad); n == 0 || w.bad[n-1].to < pos {
			w.bad = append(w.bad, extent{from: pos})
		}
		w.bad[len(w.bad)-1].to = pos + w.block
	}
	return pos + w.block
}

// chain follows the headers of a segment, each of which says where the next one is.
type chain struct {
	block    int64
	tail     int64   // the last batch header, or -1
	batchEnd int64   // the end of that batch's records
	next     int64   // where a header is expected
	gaps     extents // from where one was expected to where one was found
}

// pass notes a batch header or a record of that length at pos, and returns where the next one is expected.
func (c *chain) pass(pos, bytes int64) int64 {
	padded := c.next > c.batchEnd && pos == format.AlignUp(c.next, c.block) // after a batch without a header
	if pos != c.next && !padded {
		c.gaps = append(c.gaps, extent{c.next, pos})
	}
	c.next = pos + bytes
	if c.next == c.batchEnd {
		c.next = format.AlignUp(c.next, c.block)
	}
	return c.next
}

// mayHideRecords reports whether a header at or after that offset may be on a bad block. Bad blocks in
// the data of a record hide none, nor do those beyond a readable block that would begin the next batch.
func (f *found) mayHideRecords(from int64) bool {
	c := &f.chain
	for _, gap := range c.gaps {
		if f.badBlocks.overlap(max(gap.from, from), gap.to) {
			return true
		}
	}
	end := format.AlignUp(max(c.batchEnd, from), c.block)
	if c.next > end { // the header of the last batch is lost, so its end is unknown
		end = c.next + int64(format.RecordHeadBytes(format.KeyBytesMax))
	}
	return f.badBlocks.overlap(max(c.next, from), end+c.block)
}

// onBadBlock reports whether the scan has met a bad block in a record.
func (f *found) onBadBlock(e *format.Entry) bool {
	from, to := int64(e.Offset), int64(e.Offset)+e.TotalBytes()
	return f.badBlocks.overlap(from, to) || f.badData.overlap(from, to)
}

// isDamage reports whether only damage explains that the scan did not find a record intact. At the
// end of a segment, a snapshot or a lost write does too.
func (f *found) isDamage(e *format.Entry) bool {
	return int64(e.Offset) < f.chain.tail || f.onBadBlock(e)
}

// reportScan reports the damage that the scan of segment i has met. The sweep names the pieces.
func (l *Log) reportScan(i int, f *found) {
	for _, gap := range f.chain.gaps {
		if gap.from < f.chain.tail && f.unreadable == 0 && !f.badBlocks.overlap(gap.from, gap.to) {
			l.damagedAt(i, gap.from, false)
		}
	}
	for _, e := range slices.Concat(f.badData, f.badBlocks) {
		l.damagedAt(i, e.from, true)
	}
}
