package segment

// A drive that loses the write of a segment's headers leaves those of an earlier, empty life. A rebuild
// of the index therefore trusts them only if every other place that would show a later life is intact.

import (
	"context"

	"ashlar/segment/format"
)

// mayHaveLaterLife reports whether segment i looks empty, but has to be searched for newer batches.
func (l *Log) mayHaveLaterLife(ctx context.Context, i int, c *contents, near ...boundary) bool {
	v := &c.verdict
	looksEmpty := v.state == segFree || v.state == segOpen && c.found.top == 0
	if !looksEmpty || v.failedReads() > 0 { // the latter is set aside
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
