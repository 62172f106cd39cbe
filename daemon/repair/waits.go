package repair

import (
	"ashlar"
	"ashlar/placement/topology"
)

// waiting counts the pieces on the queue by where they belong. A seat is known to
// have everything only once nothing of it waits here.
type waiting struct {
	m     *topology.Map // whose groups count is for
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

// add changes the count for one piece, if anybody has asked yet.
func (w *waiting) add(id ashlar.StripeID, index uint8, by int) {
	if w.count == nil {
		return
	}
	group, _ := w.m.Group(id)
	at := place{group, index}
	if w.count[at] += by; w.count[at] == 0 {
		delete(w.count, at)
	}
}
