package repair

import (
	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// waiting counts the queued pieces by position. A position is complete only once none of its pieces is queued.
type waiting struct {
	m     *topology.Map // the map whose group numbers count uses
	count map[place]int
}

type place struct {
	group    ashlar.GroupID
	position uint8
}

// Waits reports whether a piece of that group and position is on the queue.
func (q *Queue) Waits(group ashlar.GroupID, position int) bool {
	m := q.cfg.Maps()
	if !m.Laid() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if w := &q.mu.waiting; w.count == nil || len(w.m.Groups) != len(m.Groups) {
		*w = waiting{m: m, count: map[place]int{}}
		for id, j := range q.mu.stripes {
			for i, missing := range j.missing {
				if missing {
					w.add(id, uint8(i), 1)
				}
			}
		}
	}
	return q.mu.waiting.count[place{group, uint8(position)}] > 0
}

// Pending reports whether a piece is on the queue, and no attempt at its stripe has failed.
func (q *Queue) Pending(id wire.PieceID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	j := q.mu.stripes[id.Stripe]
	return j != nil && j.missing[id.Index] && j.failures == 0
}

// add changes the count for one piece, unless Waits has never been called.
func (w *waiting) add(id ashlar.StripeID, index uint8, by int) {
	if w.count == nil {
		return
	}
	group, _ := w.m.Group(id)
	at := place{group, index}
	w.count[at] += by
	if w.count[at] == 0 {
		delete(w.count, at)
	}
}
