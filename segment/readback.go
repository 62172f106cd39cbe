package segment

// Compaction reads its copies back. Otherwise it might free the only intact record of a piece or a
// tombstone after writing it to a bad block that nobody has met.

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// emptyingPause follows a copy with wrong bytes. On a device that corrupts writes, emptying one damaged
// segment would damage the next, without end.
const emptyingPause = 24 * time.Hour

// preferOriginals has readers use these records instead of their copies, which may lie on bad blocks.
func (l *Log) preferOriginals(originals []row) {
	all := make(map[Key]row, len(originals))
	for _, x := range originals {
		all[x.key()] = x
	}
	l.originals.Store(&all)
}

// servesOriginal reports whether a record is a copy that has not been read back, and fn has succeeded with its original.
func (l *Log) servesOriginal(x *row, fn func(*row) error) bool {
	all := l.originals.Load()
	if all == nil {
		return false
	}
	original, found := (*all)[x.key()]
	if !found || original.Sequence != x.Sequence || original.segment == x.segment || !l.pin(&original) {
		return false
	}
	defer l.unpin(&original)
	return fn(&original) == nil
}

// readBack checks the copies of records. It makes the originals of those that it cannot verify current
// again, and returns them. If it is cancelled, the next step of compaction or the next Open checks them.
func (c *compactor) readBack(ctx context.Context, originals []row) (failed []row, err error) {
	l := c.log
	copies := map[uint32][]row{} // by segment
	unverified := map[Key]row{}
	for _, original := range originals {
		x, stored, err := get(l.index.db, original.key())
		if err != nil {
			return nil, l.fence("index", err) // nothing may free the originals
		}
		if stored && x.Sequence == original.Sequence && x.segment != original.segment {
			copies[x.segment] = append(copies[x.segment], x)
			unverified[x.key()] = x
		}
	}
	for _, group := range copies {
		slices.SortFunc(group, func(a, b row) int { return cmp.Compare(a.Offset, b.Offset) })
		intact, readErr := c.read(ctx, group)
		err = cmp.Or(err, readErr)
		for _, r := range intact {
			if !r.fromIndex {
				delete(unverified, r.key)
			}
		}
	}
	if err != nil && ctx.Err() != nil {
		c.late = originals
		return nil, err
	}
	if len(c.late) == 0 {
		defer l.originals.Store(nil)
	}
	if err == nil {
		c.damagedCopies += len(unverified)
	}
	for _, original := range originals {
		x, ok := unverified[original.key()]
		if !ok {
			continue
		}
		if err == nil && !l.table[x.segment].marked(markBadBlock) {
			c.emptyFrom = time.Now().Add(emptyingPause)
		}
		err = cmp.Or(err, c.reinstate(&original, int(x.segment)))
		failed = append(failed, original)
	}
	if len(failed) > 0 { // only a later generation makes the next copy supersede this one
		err = cmp.Or(err, c.seal(context.WithoutCancel(ctx), l.shared()))
	}
	return failed, err
}

// readBackLate waits for the copies that a failed move has left with the writer, and checks them.
func (c *compactor) readBackLate(ctx context.Context) error {
	if len(c.late) == 0 {
		return nil
	}
	if err := c.seal(ctx, c.log.shared()); err != nil {
		return err
	}
	originals := c.late
	c.late = nil
	_, err := c.readBack(ctx, originals)
	return err
}

// twins are a current piece and an earlier record of which it is a copy.
type twins struct{ copy, original row }

// noteTwins remembers twins, unless an earlier recovery has compared them.
func (r *recovery) noteTwins(t twins) {
	originalIsNew := !r.known || r.replayed[int(t.original.segment)]
	if !originalIsNew && t.original.Offset >= r.log.table[t.original.segment].end.Load() {
		return // a failed write, which no footer lists and no scrub reads
	}
	if originalIsNew || r.replayed[int(t.copy.segment)] || t.copy.generation >= r.anchor.GenerationMin {
		r.twins = append(r.twins, t)
	}
}

// preferIntactOriginals makes an original current again if recovery has chosen a damaged copy of it.
func (r *recovery) preferIntactOriginals() error {
	l := r.log
	slices.SortFunc(r.twins, func(a, b twins) int {
		return cmp.Or(cmp.Compare(a.copy.segment, b.copy.segment), cmp.Compare(a.copy.Offset, b.copy.Offset))
	})
	intact := func(w *window, x *row) bool {
		c, ok := recordAt(w, int64(x.Offset), l.life(int(x.segment)))
		return ok && !c.bad
	}
	var copies *window
	for n, t := range r.twins {
		if n == 0 || t.copy.segment != r.twins[n-1].copy.segment {
			copies = l.window(r.ctx, int(t.copy.segment))
		}
		badBlocks := copies.badBlocks
		if !l.table[t.original.segment].is(segSealed) || intact(copies, &t.copy) {
			continue
		}
		if intact(l.window(r.ctx, int(t.original.segment)), &t.original) {
			if err := l.reinstateLocked(&t.original, int(t.copy.segment)); err != nil {
				return err
			}
		}
		if copies.badBlocks > badBlocks {
			l.damagedRecord(t.copy, true)
		}
	}
	return nil
}
