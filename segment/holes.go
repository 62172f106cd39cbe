package segment

// A copy of a sparse file may have zeros where the original had holes. They take the space that the log needs.

import (
	"context"
	"slices"
)

// storer is a Space that knows how much of it the device takes.
type storer interface{ Stored() int64 }

// restoreHoles discards what the log has never written, if the device takes much more space than its records.
func (r *recovery) restoreHoles(ctx context.Context) {
	l := r.log
	written := l.writtenBytes()
	if s, ok := l.opt.Space.(storer); !ok || s.Stored() <= written+written/64+l.segBytes/4 {
		return
	}
	block := int64(l.block)
	for i := 0; i < len(l.table) && ctx.Err() == nil; i++ {
		switch s := &l.table[i]; {
		case s.marked(markBadBlock):
		case s.is(segFree) && s.generation.Load() > 0:
			l.discardRange(l.offset(i)+2*block, l.offset(i+1)-block)
		case s.is(segFree) && l.looksUnused(ctx, i):
			l.discardRange(l.offset(i), l.offset(i+1))
		case s.is(segSealed) && int64(s.end.Load()) < l.segBytes-l.segBytes/64:
			if v, err := r.examine(ctx, i); err == nil && v.state == segSealed && v.life == l.life(i) {
				l.discardRange(l.offset(i)+int64(max(v.trailer.End, s.end.Load())), l.offset(i)+int64(v.trailer.EntriesOffset)/block*block)
			}
		}
	}
	l.discardRange(l.offset(len(l.table)), l.dev.Bytes()-l.offset(0)) // between the last segment and the anchor
}

// looksUnused asks the device too, because the index lacks a segment whose headers were damaged.
func (l *Log) looksUnused(ctx context.Context, i int) bool {
	read, p := l.segmentReader(ctx, i), make([]byte, 3*l.block)
	for _, off := range []int64{0, l.segBytes - int64(len(p))} {
		if read(p, off) != nil || slices.Max(p) != 0 {
			return false
		}
	}
	return true
}
