package stripe

import (
	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/ec"
)

// limits bound the size of a unit. Within them, a unit is all that a request needs of one stripe, so that each
// piece is read only once. They come from the configured budgets, and do not depend on the load.
type limits struct {
	window        int   // bytes of user data; 0 is no limit
	read, rebuild int64 // bytes of buffers
}

// height returns the most columns of a unit of such a stripe.
func (l limits) height(code ashlar.Code, stripeBytes int) int {
	piece := ec.NewLayout(code, stripeBytes).PieceBytes()
	rows := (piece + ec.Cell - 1) / ec.Cell
	if l.window > 0 {
		rows = min(rows, max(1, l.window/(int(code.K)*ec.Cell)))
	}
	for ; ; rows = (rows + 1) / 2 {
		height := min(rows*ec.Cell, piece)
		if size := buffer.Size(height); rows <= 1 || int64(code.K)*size <= l.read && int64(code.Pieces())*size <= l.rebuild {
			return height
		}
	}
}

// cursor walks a read request unit by unit.
type cursor struct {
	req    wire.ReadRequest
	limits limits
	at     int // the extent
	off    uint64
	left   uint64
}

// newCursor returns a cursor over the last left bytes of the request.
func newCursor(req wire.ReadRequest, left uint64, l limits) cursor {
	q := cursor{req: req, limits: l, off: req.Off + req.Length - left, left: left}
	q.skipExtents()
	return q
}

func (q *cursor) skipExtents() {
	for q.left > 0 && q.off >= q.req.Extents[q.at].Bytes {
		q.off -= q.req.Extents[q.at].Bytes
		q.at++
	}
}

// next returns the next unit; there must be one.
func (q *cursor) next() unit {
	e := q.req.Extents[q.at]
	s := e.Stripe(q.req.Bucket, q.req.Key, uint32(q.off/uint64(e.StripeBytes)))
	u := unit{
		stripe: s, extent: e, off: int(q.off - s.Offset),
		owner: ashlar.Owner{Bucket: q.req.Bucket, Key: q.req.Key, Part: e.Part, Offset: s.Offset},
	}
	if s.WideCells {
		u.n = q.wideLength(u)
	} else {
		u.n = q.length(u)
	}
	q.left -= uint64(u.n)
	q.off += uint64(u.n)
	q.skipExtents()
	return u
}

// length returns the length of a unit in layout 1. It ends at a row, so that the one after it
// starts at one and no cell is read twice.
func (q *cursor) length(u unit) int {
	s := u.stripe
	row := ec.LayoutOf(s).RowBytes()
	for rows := (q.limits.height(s.Code, int(s.Bytes)) + ec.Cell - 1) / ec.Cell; ; rows = (rows + 1) / 2 {
		end := min(int(s.Bytes), (u.off/row+rows)*row)
		u.n = int(min(uint64(end-u.off), q.left))
		if rows == 1 || rebuildWeight(u) <= q.limits.rebuild {
			return u.n
		}
	}
}

// wideLength returns the length of a unit in layout 2. One row of that may exceed the limits: the unit is then
// some cells, or a part of one.
func (q *cursor) wideLength(u unit) int {
	s, k := u.stripe, int(u.stripe.Code.K)
	layout, height := ec.LayoutOf(s), q.limits.height(s.Code, int(s.Bytes))
	rest := int(min(uint64(int(s.Bytes)-u.off), q.left))
	for u.n = min(rest, k*height); ; u.n = (u.n + 1) / 2 {
		end := u.off + u.n
		if u.n < rest {
			row := layout.Row(end)
			if start := row.Lo * k; start > u.off {
				u.n = start - u.off
			} else if cell := end - (end-start)%row.Len(); cell > u.off {
				u.n = cell - u.off
			}
		}
		fits := weightOf(u) <= int64(k)*buffer.Size(height) && rebuildWeight(u) <= q.limits.rebuild
		if fits || u.n <= ec.Cell && layout.Columns(u.off, u.n).Len() == u.n {
			return u.n
		}
	}
}

// weight is the most memory that any unit from here on needs.
func (q cursor) weight() int64 {
	most := weightOf(q.next())
	if q.left == 0 {
		return most
	}
	rest := q.off + q.left
	for _, e := range q.req.Extents[q.at:] {
		if e.Bytes == 0 {
			continue
		}
		full := uint64(e.StripeBytes)
		for _, bytes := range [2]uint64{min(e.Bytes, full), (e.Bytes-1)%full + 1} { // its first and last stripe
			code := e.Large
			if bytes <= uint64(e.SmallMax) {
				code = e.SmallCode()
			}
			// A unit starts at a row, and may not fill its last one.
			row := uint64(ec.Cell)
			if e.WideCells() && code.K > 1 {
				row = 2 * ec.WideCell
			}
			height := min(uint64(q.limits.height(code, int(bytes))), q.left/uint64(code.K)+row)
			most = max(most, int64(code.K)*buffer.Size(int(height)))
		}
		if rest <= e.Bytes {
			break
		}
		rest -= e.Bytes
	}
	return most
}

// rebuildWeight is the memory to rebuild lost columns of a unit. Each piece has one buffer,
// for an extra read or for a first read that is late. A piece of which only some of the
// columns are needed may have both, and a third into which it is decoded.
func rebuildWeight(u unit) int64 {
	layout := ec.LayoutOf(u.stripe)
	cols, partial := layout.Columns(u.off, u.n), 0
	var space [ashlar.PiecesMax]ec.Range
	for _, r := range layout.Ranges(space[:0], u.off, u.n) {
		if r.Hi > 0 && r != cols {
			partial++
		}
	}
	return int64(u.stripe.Code.Pieces()+partial+min(partial, int(u.stripe.Code.M))) * buffer.Size(cols.Len())
}
