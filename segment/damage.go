package segment

// Damage is a bad block, or bytes that were wrong in two reads. Whoever meets it reports it and marks
// its segment.

import (
	"errors"

	"ashlar/internal/diskstate"
	"ashlar/segment/format"
)

// Damage is a place on the device that does not hold what was written.
type Damage struct {
	// Piece is the stored piece that needs a repair, or zero if there is none at that place.
	Piece Info
	// Offset is that of the record or structure on the device. It is the same for the same damage.
	Offset int64
	// Unreadable is true for a bad block, and false for wrong bytes.
	Unreadable bool
}

// marks say what has been met in a segment since it was last freed. They are not stored.
type marks = uint32

const (
	markDamaged   marks = 1 << iota // any damage
	markBadBlock                    // a read or a write has met a bad block
	markBadHeader                   // one of those is in its headers
	markUnlisted                    // only the index lists all its records
)

func (s *segment) marked(m marks) bool { return s.marks.Load()&m != 0 }

func (s *segment) markDamaged(unreadable bool) {
	if unreadable {
		s.marks.Or(markBadBlock)
	}
	s.marks.Or(markDamaged)
}

func isBadBlock(err error) bool { return errors.Is(err, diskstate.ErrBadBlock) }

func (l *Log) report(d Damage) {
	if l.opt.Damaged != nil {
		l.opt.Damaged(d)
	}
}

// damagedAt reports damage outside the records, at an offset in segment i.
func (l *Log) damagedAt(i int, off int64, unreadable bool) {
	l.table[i].markDamaged(unreadable)
	l.report(Damage{Offset: l.offset(i) + off, Unreadable: unreadable})
}

// damagedHeader reports a bad block in the headers of segment i.
func (l *Log) damagedHeader(i int) {
	l.table[i].marks.Or(markBadHeader)
	l.damagedAt(i, 0, true)
}

// damagedRecord reports damage in a record. The segment need not be pinned.
func (l *Log) damagedRecord(x row, unreadable bool) {
	s := &l.table[x.segment]
	if s.generation.Load() != x.generation || isClosed(l.closing) {
		return
	}
	d := Damage{Offset: l.offset(int(x.segment)) + int64(x.Offset), Unreadable: unreadable}
	if l.isStored(&x) {
		d.Piece = x.info()
	}
	s.markDamaged(unreadable)
	l.report(d)
}

// isStored reports whether the record is a piece that was neither replaced nor deleted.
func (l *Log) isStored(x *row) bool {
	current, found, _ := l.findPiece("look up", x.key()) // a damaged index fences the log
	return found && x.Type == format.Piece && current.same(x)
}
