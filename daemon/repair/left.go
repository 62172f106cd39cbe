package repair

import (
	"ashlar/ec"
	"ashlar/placement/health"
)

// Left returns the queued pieces of positions that are being filled.
func (q *Queue) Left() (left health.Work) {
	m := q.cfg.Maps()
	if !m.Formed() || !m.Filling() {
		return left
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, j := range q.mu.stripes {
		_, g := m.Group(id)
		for _, f := range g.Fills {
			if j.missing[f.Position] {
				left.Pieces++
				left.Bytes += uint64(ec.NewLayout(j.missed.Code, int(j.missed.StripeBytes)).PieceBytes())
			}
		}
	}
	return left
}
