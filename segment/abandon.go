package segment

// A batch that cannot be written because of a bad block ends its segment. The segment is sealed as it was
// before the batch, and the callers submit their records again. Skipping the block instead would put
// the remains of the batch before a later one, where recovery takes them for acknowledged.

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
	"ashlar/segment/format"
)

// placeTries bounds the segments in which one record is tried.
const placeTries = 16

var errAbandoned = errors.New("the segment cannot be written")

// written is what a writer has laid out in its segment up to some batch.
type written struct {
	segment int
	trailer format.Trailer
	entries []format.Entry // the writer only appends to their array
}

func (w *writer) written() written {
	return written{w.open, format.Trailer{
		Life: w.life, Segment: uint32(w.open), End: uint32(w.pos), SequenceLow: w.low,
		SequenceTop: w.log.table[w.open].top.Load(), SegmentSum: w.sum,
	}, w.entries}
}

// footerOf lays out the footer that seals a segment with those contents.
func (l *Log) footerOf(s written) footer {
	s.trailer.Sealed = uint64(l.opt.hooks.now().UnixNano())
	p := aligned(int(format.FooterBytes(len(s.entries), l.block)), l.block)
	format.EncodeFooter(p, &s.trailer, s.entries, l.segBytes, l.block)
	return footer{s.segment, s.trailer.Generation, l.offset(s.segment) + l.segBytes - int64(len(p)), p}
}

// hasAbandoned reports whether that generation of a segment has ended early. What was laid out for it
// meanwhile is not written: the segment may be free by now.
func (w *writer) hasAbandoned(generation uint64) bool {
	return generation != 0 && w.abandoned.Load() == generation
}

// leaveAbandoned makes run forget its open segment if drive has sealed it.
func (w *writer) leaveAbandoned() {
	if w.open >= 0 && w.hasAbandoned(w.life.Generation) {
		w.open, w.class = -1, forPieces
	}
}

// abandonSegment seals the segment of a flight whose write has met a bad block.
func (w *writer) abandonSegment(f *flight, cause error) error {
	l := w.log
	l.opt.Log.Warn("segment: a write failed and is repeated in another segment", "disk", l.opt.Disk, "segment", f.segment, "error", cause)
	w.abandoned.Store(f.before.trailer.Generation)
	w.filling.CompareAndSwap(int32(f.segment)+1, 0)
	l.table[f.segment].marks.Or(markUnlisted)
	l.damagedAt(f.segment, f.at-l.offset(f.segment), true)
	t := l.footerOf(f.before)
	f.footers, f.abandoned = append(f.footers, t), true
	return w.writeFooter(t)
}

// writeFooter leaves a segment without its footer if that has a bad block. The index lists its records
// until compaction has moved them, and a scan would find them too.
func (w *writer) writeFooter(t footer) error {
	err := w.write(t.bytes, t.at)
	if isBadBlock(err) && !w.log.fenced.Load() {
		return w.log.unwritableFooter(t.segment)
	}
	return err
}

// publishAbandoned enters the seals of a flight that has ended its segment, and returns the error for
// its callers. Its pieces count as replaced, so that tombstones outlive what the device has of them.
func (l *Log) publishAbandoned(f *flight) error {
	b := l.index.db.NewBatch()
	defer b.Close()
	err := l.noteSealed(b, f.footers)
	for _, r := range f.batch {
		err = errors.Join(err, setOld(b, &r.at))
	}
	if err == nil {
		err = b.Commit(pebble.Sync) // the footer may be missing
	}
	if err != nil {
		return l.fence("index", err)
	}
	l.sealed(f.footers)
	return l.abandonedError(f)
}

func (l *Log) abandonedError(f *flight) error {
	return l.fail("write", fmt.Sprintf("seg=%d", f.segment), ashlar.Unavailable, errAbandoned)
}
