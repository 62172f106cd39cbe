package ec

import (
	"iter"

	"ashlar"
)

// Layout says where the user bytes of one stripe lie in its pieces. It is a
// small value; make it wherever it is needed.
type Layout struct {
	k     int
	bytes int
	cell  int
	rows  int // rows of full cells
	last  int // height of the row after those; 0 if there is none
}

// Span is a run of user bytes that lie together in one data piece.
type Span struct {
	Piece int
	// Off is where the run starts in the piece, At where it starts in the stripe.
	Off, At int
	Bytes   int
}

// Range is the half-open column range [Lo, Hi) of a piece; Hi = 0 is no range.
type Range struct{ Lo, Hi int }

// Len returns the number of columns.
func (r Range) Len() int { return r.Hi - r.Lo }

// NewLayout returns the layout of a stripe of that many user bytes, in layout 1. The length of
// its pieces is the same in both layouts.
func NewLayout(code ashlar.Code, stripeBytes int) Layout {
	k := max(1, int(code.K))
	l := Layout{k: k, bytes: stripeBytes, cell: Cell, rows: stripeBytes / (k * Cell)}
	rest := stripeBytes - l.rows*k*Cell
	l.last = (rest + k - 1) / k
	if k > 1 {
		l.last = (l.last + align - 1) / align * align
	}
	return l
}

// LayoutOf returns the layout that a stripe names.
func LayoutOf(s ashlar.Stripe) Layout {
	l := NewLayout(s.Code, int(s.Bytes))
	if s.WideCells {
		piece := l.PieceBytes()
		l.cell, l.rows = WideCell, max(0, piece/WideCell-1)
		l.last = piece - l.rows*WideCell
	}
	return l
}

// PieceBytes is the length of every piece of the stripe.
func (l Layout) PieceBytes() int { return l.rows*l.cell + l.last }

// Bytes is the length of the stripe's user data; Capacity adds the padding.
func (l Layout) Bytes() int { return l.bytes }

// Capacity is what the data pieces hold together: user bytes and padding.
func (l Layout) Capacity() int { return l.k * l.PieceBytes() }

// RowBytes is the number of user bytes in a full row.
func (l Layout) RowBytes() int { return l.k * l.cell }

// Row returns the columns of the row that holds stripe byte off.
func (l Layout) Row(off int) Range {
	row := min(off/l.RowBytes(), l.rows)
	if row == l.rows {
		return Range{row * l.cell, l.PieceBytes()}
	}
	return Range{row * l.cell, (row + 1) * l.cell}
}

// Spans yields the runs that hold stripe bytes [off, off+n) in user order. The
// range may reach into the padding, up to Capacity.
func (l Layout) Spans(off, n int) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		for end := min(off+n, l.Capacity()); off < end; {
			s := l.at(off)
			s.Bytes = min(s.Bytes, end-off)
			if !yield(s) {
				return
			}
			off += s.Bytes
		}
	}
}

// at returns the span from stripe byte off to the end of its cell.
func (l Layout) at(off int) Span {
	row := l.Row(off)
	in, height := off-row.Lo*l.k, row.Len()
	return Span{
		Piece: in / height,
		Off:   row.Lo + in%height,
		At:    off,
		Bytes: height - in%height,
	}
}

// Ranges returns for each data piece the one column range that holds all its
// bytes of stripe bytes [off, off+n), in dst if it has room for k entries: a
// piece's cells in neighbouring rows are neighbours in the piece.
func (l Layout) Ranges(dst []Range, off, n int) []Range {
	dst = append(dst[:0], make([]Range, l.k)...)
	for s := range l.Spans(off, n) {
		r := &dst[s.Piece]
		if r.Hi == 0 {
			r.Lo = s.Off
		}
		r.Hi = s.Off + s.Bytes
	}
	return dst
}

// Columns returns the smallest column range that covers stripe bytes
// [off, off+n) on every piece that they touch.
func (l Layout) Columns(off, n int) Range {
	var all Range
	for s := range l.Spans(off, n) {
		if all.Hi == 0 {
			all.Lo = s.Off
		}
		all.Lo = min(all.Lo, s.Off)
		all.Hi = max(all.Hi, s.Off+s.Bytes)
	}
	return all
}
