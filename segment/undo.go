package segment

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"ashlar"
)

// undo frees a segment of a log that has no free one, without writing a record.
//
// In every release only a move takes the last free segment, and a move that ends frees its
// source. So if none is free, a move was interrupted: the newest segment holds nothing but
// copies, and their originals are still on the device. Undo makes each original current again,
// after it has read and verified it. The newest segment is freed only if that leaves it empty.
// If Open has set it aside, it counts as sealed here: see noteInterruptedMove.
func (c *compactor) undo(ctx context.Context) (bool, error) {
	l := c.log
	if err := c.seal(ctx, l.shared()); err != nil || l.freeSegments() > 0 {
		return err == nil, err
	}
	var sealed []int
	live := make([]int64, len(l.table))
	for i := range l.table {
		if s := &l.table[i]; s.is(segSealed) || s == c.asideCopies {
			sealed, live[i] = append(sealed, i), s.live.Load()
		}
	}
	if len(sealed) == 0 {
		return false, nil
	}
	newest := slices.MaxFunc(sealed, func(a, b int) int { return cmp.Compare(l.life(a).Generation, l.life(b).Generation) })
	copies := &l.table[newest]
	if copies.stuck.Load() == live[newest] {
		return false, nil
	}
	slices.SortFunc(sealed, func(a, b int) int { return cmp.Compare(live[a], live[b]) }) // a move takes the emptiest
	var failure error
	for _, i := range sealed {
		if i != newest && copies.records.Load() > 0 && ctx.Err() == nil && !isClosed(l.closing) {
			err := c.restore(ctx, i, newest)
			if failure == nil {
				failure = err // the other segments are still tried
			}
		}
	}
	if n := copies.records.Load(); n > 0 {
		copies.stuck.Store(copies.live.Load())
		return false, cmp.Or(failure, l.fail("compact", fmt.Sprintf("seg=%d", newest), ashlar.Full,
			fmt.Errorf("no segment is free, and %d copied records have no intact original: drain the disk", n)))
	}
	if copies == c.asideCopies {
		c.asideCopies = nil
	}
	return true, c.free(ctx, newest)
}

// restore points the index back at the intact records of segment i that have a current copy in segment newest.
func (c *compactor) restore(ctx context.Context, i, newest int) error {
	l := c.log
	_, entries, ok := l.readFooter(ctx, i)
	if !ok { // the index lacks the originals of tombstones
		entries = scan(newWindow(newBursts(l).reader(ctx, i), l.block, l.segBytes), l.life(i)).entries
	}
	if err := context.Cause(ctx); err != nil {
		return l.fail("compact", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, err)
	}
	s := &l.table[i]
	if s.stuck.Load() == s.live.Load() { // its move failed, and would fail again
		defer func() { s.stuck.Store(s.live.Load()) }()
	}
	var group []row
	flush := func() error {
		reqs, err := c.read(ctx, group)
		for _, r := range reqs {
			failed := c.reinstate(r.from, newest)
			if err == nil {
				err = failed // the other records are still reinstated
			}
		}
		group = nil
		return err
	}
	for _, e := range entries {
		original := row{e, uint32(i), s.generation.Load()}
		if _, ok, err := l.copyOf(&original, newest); err != nil {
			return err
		} else if !ok {
			continue
		}
		if len(group) > 0 && int64(e.Offset-group[0].Offset)+e.TotalBytes() > copyBytes {
			if err := flush(); err != nil {
				return err
			}
		}
		group = append(group, original)
	}
	if len(group) == 0 {
		return nil
	}
	return flush()
}

// copyOf returns the current record of the original's key, if that is its copy in segment i.
func (l *Log) copyOf(original *row, i int) (row, bool, error) {
	cur, ok, err := get(l.index.db, original.key())
	return cur, ok && int(cur.segment) == i && cur.Sequence == original.Sequence, l.wrapIndex("compact", original.key(), err)
}

// reinstate swaps the index from the copy in segment i to the original, unless the key has changed.
func (c *compactor) reinstate(original *row, i int) error {
	l := c.log
	p := &l.partitions[l.partitionOf(original.key())]
	p.mu.Lock()
	defer p.mu.Unlock()
	return l.reinstateLocked(original, i)
}

func (l *Log) reinstateLocked(original *row, i int) error {
	cur, ok, err := l.copyOf(original, i)
	if !ok {
		return err
	}
	b := l.index.db.NewBatch()
	defer b.Close()
	var key [oldRowBytes]byte
	err = b.Delete(original.oldRow(key[:]), nil)
	if err == nil {
		err = setOld(b, &cur)
	}
	if err == nil {
		err = set(b, original)
	}
	if err == nil {
		err = b.Commit(pebble.NoSync) // free syncs before it changes the device
	}
	if err != nil {
		return l.fence("index", err)
	}
	l.accountAll([]change{{cur, -1}, {*original, 1}})
	return nil
}
