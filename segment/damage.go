package segment

// Damage is a bad block, or bytes that were wrong in two reads. Whoever meets it reports it and marks
// its segment. A damaged piece stays where it is until it is appended again or deleted: its other cells
// can be read, and the damaged one may become readable. After that, compaction empties the segment, so that
// nobody meets the damage again. See also abandon.go, quarantine.go and unreadable.go.

import (
	"errors"
	"time"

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
	markDamaged     marks = 1 << iota // any damage
	markBadBlock                      // a read or a write has met a bad block
	markBadHeader                     // one of those is in its headers
	markUnlisted                      // only the index lists all its records
	markQuarantined                   // see quarantine.go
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
		s.broken.Store(&x)
	}
	s.markDamaged(unreadable)
	l.report(d)
}

// awaitsRepair reports whether a segment is known to have a damaged piece. Moving the others would only take space.
func (l *Log) awaitsRepair(s *segment) bool {
	x := s.broken.Load()
	if x != nil && !l.isStored(x) {
		s.broken.CompareAndSwap(x, nil)
	}
	return s.broken.Load() != nil
}

// foundIntact notes that a record can be read, which it may not have been before.
func (s *segment) foundIntact(x *row) {
	if broken := s.broken.Load(); broken != nil && broken.same(x) {
		s.broken.CompareAndSwap(broken, nil)
		s.stuck.Store(-1)
	}
}

// movable reports whether a move may free the segment.
func (l *Log) movable(s *segment) bool { return !l.awaitsRepair(s) && s.stuck.Load() != s.live.Load() }

// pickDamaged returns a damaged segment to be emptied, or -1, and its writer if it is open. That may
// gain no space, so it never uses the reserve.
func (c *compactor) pickDamaged() (picked int, owner *writer) {
	l := c.log
	picked = -1
	if l.freeSegments() <= l.reserve() || time.Now().Before(c.emptyFrom) {
		return picked, nil
	}
	held := l.segmentsWithRemnants()
	l.eachWritten(func(i int, w *writer) {
		s := &l.table[i]
		if picked >= 0 || !s.marked(markDamaged) || !l.movable(s) || held[i] {
			return
		}
		if l.opt.Space == nil || l.packed(s) <= l.space.pieces.Load() {
			picked, owner = i, w
		}
	})
	return picked, owner
}

// isStored reports whether the record is a piece that was neither replaced nor deleted.
func (l *Log) isStored(x *row) bool {
	current, found, _ := l.findPiece("look up", x.key()) // a damaged index fences the log
	return found && x.Type == format.Piece && current.same(x)
}
