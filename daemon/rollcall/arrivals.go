package rollcall

// Pieces that arrive on the local disks.
//
// The recent ones are remembered, so that the check after an event need not read the indexes.
//
// A late piece is one that arrives, from a handoff disk or by repair, after its stripe has settled. The checks
// have missed it: other hosts may have delegated its stripe to this one since, or no piece of the stripe was at
// its position then. So its stripe is compared once more. A piece that a rebuild brings is exempt, because a
// data check follows every rebuild.
//
// A check does not wait for young stripes that it cannot see, so it can also overtake a piece in flight. That
// piece counts as late once it has settled.

import (
	"context"
	"slices"
	"time"

	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// recentMax and lateMax bound the pieces that are remembered. Further late ones are left to the data check.
const recentMax, lateMax = 1 << 16, 1 << 16

// Stored is told of every piece that a local disk has stored.
func (r *Roll) Stored(p *wire.Piece) {
	now, m := r.cfg.now(), r.cfg.Maps()
	h := Held{PieceID: p.PieceID, Disk: p.Disk, Code: p.Code, Bytes: p.StripeBytes, Written: p.Written}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.recent.add(arrival{now, h})
	if !m.Formed() || len(r.mu.late)+len(r.mu.overtaken) >= lateMax {
		return
	}
	if previous, filling := m.Before(h.Stripe, int(h.Index)); filling && !previous.Live {
		return
	}
	if now.Sub(h.Written) >= r.cfg.Settle {
		r.mu.late = append(r.mu.late, h)
	} else if !h.Written.After(r.mu.comparedUntil) {
		r.mu.overtaken = append(r.mu.overtaken, h)
	}
}

// settleOvertakenLocked moves the overtaken pieces that have settled to the late ones.
func (r *Roll) settleOvertakenLocked(now time.Time) {
	settled := func(h Held) bool { return now.Sub(h.Written) >= r.cfg.Settle }
	for _, h := range r.mu.overtaken {
		if settled(h) {
			r.mu.late = append(r.mu.late, h)
		}
	}
	r.mu.overtaken = slices.DeleteFunc(r.mu.overtaken, settled)
}

// compareLate compares a batch of late pieces, and reports whether there were any. They wait for
// another try if a disk does not respond.
func (r *Roll) compareLate(ctx context.Context, m *topology.Map, now time.Time) bool {
	r.mu.Lock()
	r.settleOvertakenLocked(now)
	batch := r.mu.late[:min(len(r.mu.late), batchLen)]
	r.mu.Unlock()
	if len(batch) == 0 {
		return false
	}
	c := r.newComparison(scope{m: m, settled: now, rebuilds: true})
	c.compare(ctx, batch)
	c.confirmAll(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.late = r.mu.late[len(batch):]
	if c.failed || len(c.silent) > 0 {
		r.mu.late = append(r.mu.late, batch...)
	}
	return true
}

type arrival struct {
	at    time.Time
	piece Held
}

// recent is a ring of the newest arrivals.
type recent struct {
	since  time.Time // every later arrival is in the ring
	ring   []arrival
	oldest int
}

func (g *recent) add(a arrival) {
	if len(g.ring) < recentMax {
		g.ring = append(g.ring, a)
		return
	}
	g.since, g.ring[g.oldest] = g.ring[g.oldest].at, a
	g.oldest = (g.oldest + 1) % recentMax
}

// after returns the pieces that arrived after t, unless some of them are forgotten.
func (g *recent) after(t time.Time) (pieces []Held, complete bool) {
	if t.Before(g.since) {
		return nil, false
	}
	for i := range g.ring {
		if a := &g.ring[(g.oldest+i)%len(g.ring)]; a.at.After(t) {
			pieces = append(pieces, a.piece)
		}
	}
	return pieces, true
}
