package segment

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"ashlar/segment/format"
)

// entries lists the records that segment i should hold: those of its footer or, if it has no usable
// one, those that the index knows. A scan would miss the records whose headers are damaged as well.
func (l *Log) entries(ctx context.Context, i int) ([]format.Entry, error) {
	if _, entries, ok := l.readFooter(ctx, i); ok {
		return entries, nil
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return l.indexed(ctx, i)
}

// readFooter returns the footer of segment i, if it has a usable one. A damaged one is reported, and not read again.
func (l *Log) readFooter(ctx context.Context, i int) (format.Trailer, []format.Entry, bool) {
	s := &l.table[i]
	if s.is(segOpen) || s.marked(markUnlisted) {
		return format.Trailer{}, nil, false
	}
	for try := 1; ; try++ {
		var entries []format.Entry
		t, err := l.trailer(ctx, i)
		if err == nil {
			entries, err = l.footer(ctx, i, &t)
		}
		wrong := errors.Is(err, format.ErrAbsent) || errors.Is(err, format.ErrSum)
		switch {
		case err == nil:
			return t, entries, true
		case wrong && try < readTries:
			continue
		case wrong || isBadBlock(err):
			l.damagedFooter(i, !wrong)
		}
		return format.Trailer{}, nil, false
	}
}

func (l *Log) damagedFooter(i int, unreadable bool) {
	l.table[i].marks.Or(markUnlisted)
	l.damagedAt(i, l.segBytes-int64(l.block), unreadable)
}

// unwritableFooter reports a bad block and notes it, or a later run would take the missing footer for wrong bytes.
func (l *Log) unwritableFooter(i int) error {
	l.damagedFooter(i, true)
	if err := l.setNote(noteNoFooter, i, 0, nil); err != nil {
		return l.fence("index", err)
	}
	return nil
}

// trailer reads the trailer of the current life of segment i.
func (l *Log) trailer(ctx context.Context, i int) (format.Trailer, error) {
	buf, p, err := l.fetch(ctx, l.offset(i)+l.segBytes-int64(l.block), int64(l.block))
	if err != nil {
		return format.Trailer{}, err
	}
	defer putBuffer(buf)
	t, err := format.DecodeTrailer(p)
	if err == nil && t.Life != l.life(i) {
		return format.Trailer{}, format.ErrAbsent
	}
	return t, err
}

// indexed walks the whole index for the records of segment i, and returns them in the order of offsets.
func (l *Log) indexed(ctx context.Context, i int) ([]format.Entry, error) {
	generation := l.table[i].generation.Load()
	l.use.RLock()
	defer l.use.RUnlock()
	if l.closed {
		return nil, errClosed
	}
	var list []format.Entry
	err := l.index.rows(func(r *row, _ bool) (bool, error) {
		if r.segment == uint32(i) && r.generation == generation {
			list = append(list, r.Entry)
		}
		return true, ctx.Err()
	})
	slices.SortFunc(list, func(a, b format.Entry) int { return cmp.Compare(a.Offset, b.Offset) })
	return list, err
}
