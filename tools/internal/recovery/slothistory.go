package recovery

// What the journal of a shard tells of the partitions that one slot has had. Package split has the steps.

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"ashlar/s3gw/store/row"
)

// purge is a range of the numbers of a shard's changes. In it, a slot's deletes are not those of clients.
type purge struct {
	from, to int
	// sure says that a purge is known to run. Otherwise the slot has had no write since a gap.
	sure bool
	// cancelled says that the slot was a target which never served.
	cancelled bool
}

// span is a range of changes that ends at a gap or after a purge, so the slot has only one partition in it.
type span struct {
	from int
	// guard is the highest that the slot has had. Guards only grow in a bucket, so they order the places of a key.
	// Guessed says that no change shows it.
	guard   uint64
	guessed bool
	// unserved says that it ends in a copy, whose rows may be outdated, or which was cancelled.
	unserved bool
}

// unknownGuard is that of a partition whose arrival is in a gap. It counts as the latest place of its keys.
const unknownGuard = math.MaxUint64

// slotHistory follows the changes of a slot.
type slotHistory struct {
	gaps   int // before its last change
	spans  []span
	purges []purge
	// open is the purge that has not ended, or nil. While the slot is fenced, no write ends it.
	open   *purge
	fenced bool
	// emptied says that objects were deleted in that purge, and occupied that it was written after the last fence.
	emptied, occupied bool
	// copyGuard is that of the last copy into the slot, and dismissed says that a recovery has ended that.
	copyGuard uint64
	dismissed bool
	// holed says that a gap follows the beginning of that copy. Whole are the guards that it got without one.
	holed bool
	whole []uint64
}

func newSlotHistory() *slotHistory { return &slotHistory{spans: []span{{}}} }

func (h *slotHistory) lastSpan() *span { return &h.spans[len(h.spans)-1] }

func (h *slotHistory) beginSpan(number int) {
	next := span{from: number, guard: unknownGuard, guessed: true}
	if h.occupied {
		next.guard = h.lastSpan().guard
	}
	h.spans = append(h.spans, next)
}

func (h *slotHistory) noteGuard(guard uint64) {
	if s := h.lastSpan(); s.guessed || s.guard < guard {
		s.guard, s.guessed = guard, false
	}
}

// reach is called before each change, and at the end of the journal.
func (h *slotHistory) reach(number, gaps int) {
	if gaps == h.gaps {
		return
	}
	if h.open == nil { // the gap may have the fence
		h.open = &purge{from: number}
	} else if !h.open.sure {
		h.open.sure = h.emptied
	}
	h.gaps, h.holed, h.fenced = gaps, true, false
	h.beginSpan(number)
}

func (h *slotHistory) note(c rowChange) {
	h.reach(c.number, c.gaps)
	switch {
	case isRetired(c.Key):
		if h.open == nil {
			h.open = &purge{from: c.number}
		}
		// A source is retired under the guard of its redo log, and a target under that of its copy.
		guard := lastGuard(c.Key)
		h.open.sure, h.open.cancelled, h.fenced, h.occupied = true, guard == h.copyGuard, c.Value != nil, false
		h.lastSpan().unserved = h.open.cancelled
		if !h.open.cancelled {
			guard++ // the spare one: the rows of this span are final, so they are later than any unfinished copy
		}
		h.noteGuard(guard)
		return
	case c.Value == nil:
		h.emptied = h.emptied || h.open != nil && c.Key[0] == row.KindObject
		return
	case h.open != nil && !h.fenced: // a client's delete writes a counter, and a purge writes nothing
		h.open.to = c.number
		if h.open.sure {
			h.purges, h.whole = append(h.purges, *h.open), nil
			h.beginSpan(c.number)
		}
		h.open, h.emptied = nil, false
	}
	if c.Key[0] != row.KindGuard {
		h.occupied = !h.fenced
	} else if progress := copyProgress(c); progress != nil {
		h.copyGuard, h.dismissed, h.lastSpan().unserved = lastGuard(c.Key), isDismissed(progress), progress.Stage != row.Copy_CLOSED
		h.holed = h.holed && (progress.Stage != row.Copy_ROWS || len(progress.Cursor) > 0)
		h.noteGuard(h.copyGuard)
	} else if guard, ok := row.GuardOf(c.Key); ok && guard != 0 {
		h.noteGuard(guard)
		if !h.holed {
			h.whole = append(h.whole, guard)
		}
	}
}

// purgeAt returns the purge that a change is part of, or nil.
func (h *slotHistory) purgeAt(number int) *purge {
	if p := h.nextPurge(number); p != nil && p.from <= number {
		return p
	}
	return nil
}

// nextPurge returns the first purge that has not ended before a change, or nil.
func (h *slotHistory) nextPurge(number int) *purge {
	if i := slices.IndexFunc(h.purges, func(p purge) bool { return number < p.to }); i >= 0 {
		return &h.purges[i]
	}
	return h.open
}

func (h *slotHistory) spanAt(number int) span {
	i := len(h.spans) - 1
	for h.spans[i].from > number {
		i--
	}
	return h.spans[i]
}

// lastGuard returns the guard with which the key of a copy's progress or of a retirement ends.
func lastGuard(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }

// copyProgress returns nil unless a change writes the progress of a copy.
func copyProgress(c rowChange) *row.Copy {
	var progress row.Copy
	slot, _, _ := row.CutHeader(c.Key)
	if c.Value == nil || len(c.Key) != len(slot.Copy(0)) || !bytes.HasPrefix(c.Key, slot.Copies()) || row.Decode(c.Key, c.Value, &progress) != nil {
		return nil
	}
	return &progress
}

// isDismissed reports whether a recovery has closed a copy. Its own last step leaves no cursor.
func isDismissed(progress *row.Copy) bool {
	return progress.Stage == row.Copy_CLOSED && len(progress.Cursor) > 0
}
