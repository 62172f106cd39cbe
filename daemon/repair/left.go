package repair

import (
	"ashlar/ec"
	"ashlar/placement/health"
)

// Left returns the queued pieces of positions that are being filled.
func (q *Queue) Left() (left health.Listed) {
	m := q.cfg.Maps()
	if !m.Formed() || !m.Filling() {
		return left
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, j := range q.mu.stripes {
		group, g := m.Group(id)
		for _, f := range g.Fills {
			if j.missing[f.Position] {
				bytes := ec.NewLayout(j.missed.Code, int(j.missed.StripeBytes)).PieceBytes()
				left.Count(m, group, f.Position, 0, health.Work{Bytes: uint64(bytes), Pieces: 1})
			}
		}
	}
	return left
}
