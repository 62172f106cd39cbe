package rollcall

import (
	"context"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// A piece that reaches its disk late, from a handoff disk or by repair, has missed the passes
// over the debts. Other hosts may have left its stripe to it since, or no piece of the stripe was
// at its position then. So its stripe is asked about once more. Positions that are being rebuilt
// are left out: the data check follows a rebuild.

// lateMax bounds the pieces that wait for that; the daily pass asks about the others.
const lateMax = ringLen

// arrivedLocked notes a piece if it is late.
func (r *Roll) arrivedLocked(m *topology.Map, h held, now time.Time) {
	if !m.Formed() || now.Sub(h.written) < r.cfg.Settle || len(r.mu.late) >= lateMax {
		return
	}
	if from, filling := m.Before(h.key.Stripe, int(h.key.Piece)); !filling || from.Live {
		r.mu.late = append(r.mu.late, h)
	}
}

// askLate asks about the stripes of a batch of late pieces, and reports whether there were any.
// They wait for another try if a disk does not respond.
func (r *Roll) askLate(ctx context.Context, m *topology.Map, now time.Time) bool {
	r.mu.Lock()
	batch := r.mu.late[:min(len(r.mu.late), batchLen)]
	r.mu.Unlock()
	if len(batch) == 0 {
		return false
	}
	q := &question{r: r, m: m, cut: now, shared: true, failed: map[ashlar.DiskID]bool{}}
	q.ask(ctx, batch)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.late = r.mu.late[len(batch):]; q.broken || len(q.failed) > 0 {
		r.mu.late = append(r.mu.late, batch...)
	}
	return true
}
