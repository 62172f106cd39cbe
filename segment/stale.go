package segment

// A drive that loses the write of a segment's headers leaves those of an earlier, empty life. A rebuild
// of the index therefore trusts them only if every other place that would show a later life is intact.
//
// If the whole first write is lost, no such place shows anything. Searching all free segments would read most of
// an emptied disk, so only those are searched that the writers would have taken next.

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/segment/format"
)

func (c *contents) looksEmpty() bool {
	return c.verdict.state == segFree || c.verdict.state == segOpen && c.found.top == 0
}

// mayHaveLaterLife reports whether segment i looks empty, but has to be searched for newer batches.
func (l *Log) mayHaveLaterLife(ctx context.Context, i int, c *contents, near ...boundary) bool {
	v := &c.verdict
	if !c.looksEmpty() || v.failedReads() > 0 { // the latter is set aside
		return false
	}
	if v.headers < 2 || v.badTrailers > 0 || v.garbledTrailer {
		return true
	}
	p := make([]byte, format.BatchBytes)
	if l.readerBetween(ctx, i, near...)(p, 2*int64(l.block)) != nil {
		return true
	}
	first, err := format.DecodeBatch(p, l.opt.Disk)
	return err == nil && first.Generation > v.life.Generation
}

// nextInLine selects from empty segments, which are in ascending order, those that the last run would have taken
// next. A run takes the segments that it has freed, the last one first, and then the others from the front.
func (r *recovery) nextInLine(empty []int) []int {
	l := r.log
	free := slices.DeleteFunc(empty, func(i int) bool { return !l.table[i].is(segFree) })
	older := slices.DeleteFunc(slices.Clone(free), func(i int) bool { return l.life(i).Generation >= r.anchor.GenerationMin })
	slices.SortFunc(free, func(a, b int) int { return cmp.Compare(l.life(b).Generation, l.life(a).Generation) })
	next := slices.Concat(free[:min(len(free), l.searchDepth())], older[:min(len(older), l.searchDepth())])
	slices.Sort(next)
	return slices.Compact(next)
}

// searchFree enters a later life of a free segment, if it finds one. Nothing indicates that there is one, so
// a failed read does not set the segment aside.
func (r *recovery) searchFree(i int) error {
	l := r.log
	w, release := l.borrowWindow(r.ctx, i)
	defer release()
	life, _, _ := salvage(w, l.opt.Disk)
	if r.ctx.Err() != nil {
		return l.fail("open", fmt.Sprintf("seg=%d", i), ashlar.Unavailable, context.Cause(r.ctx))
	}
	for _, e := range w.bad {
		l.damagedAt(i, e.from, true)
	}
	if life.Generation <= l.life(i).Generation {
		return nil
	}
	return r.adoptLife(i, verdict{}, life)
}
