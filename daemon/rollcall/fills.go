package rollcall

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// Positions that are being filled.
//
// The new disk of a position is empty. The previous disk, if it is up, copies what it has
// (daemon/mover), but it cannot know what it lacks: pieces that were written to an earlier
// target, or while it was offline. So every position is also compared with the rest of its
// placement group: each host asks, for the stripes on its own disks, whether the new disk or
// the previous one has the piece, and queues a repair if neither does. Groups that need a
// rebuild come first.
//
// Hosts leave stripes to one another, so a comparison holds only while the same disks of
// the group are up. After any change every host compares again.

// fillKey names a seat that is being filled.
type fillKey = health.Filled

// fill is what this host asked about one.
type fill struct {
	seen  time.Time // stripes written until then must be asked about
	basis basis
	asked bool
	next  time.Time
}

// basis is the state of a placement group that a comparison depends on. Each mask has one
// bit for a position's disk and one for its previous disk.
type basis struct {
	moved                     ashlar.Epoch
	used, live, doubted, here uint64
}

func (r *Roll) basisLocked(m *topology.Map, g *topology.Group) basis {
	b := basis{moved: g.Moved}
	note := func(n topology.DiskNum, bit uint64) {
		b.used |= bit
		if m.Live(n) {
			b.live |= bit
		}
		if m.Disks[n].Doubt != 0 {
			b.doubted |= bit
		}
		if r.mu.logs[m.Disks[n].ID] != nil {
			b.here |= bit
		}
	}
	for i, n := range g.Disks {
		note(n, 1<<i)
	}
	for _, f := range g.Fills {
		note(f.From, 1<<(ashlar.PiecesMax+f.Position))
	}
	return b
}

// sourceLost reports whether a position is filled without help from its previous disk.
func sourceLost(m *topology.Map, f *topology.Fill) bool {
	return !m.Live(f.From) || m.Disks[f.From].Doubt != 0
}

// refill compares the positions that are being filled, as far as it is time to.
func (r *Roll) refill(ctx context.Context, m *topology.Map, now time.Time) {
	type work struct {
		group ashlar.GroupID
		keys  []fillKey
		lost  int
		next  time.Time
	}
	var due []work
	r.mu.Lock()
	known := make(map[fillKey]*fill, len(r.mu.fills))
	for g := range m.Groups {
		group := &m.Groups[g]
		if len(group.Fills) == 0 {
			continue
		}
		b := r.basisLocked(m, group)
		if b.here == 0 {
			continue
		}
		w := work{group: ashlar.GroupID(g)}
		for _, at := range group.Fills {
			key := fillKey{Group: w.group, Position: at.Position, Since: at.Since}
			f := r.mu.fills[key]
			if f == nil || f.basis != b {
				f = &fill{seen: now, basis: b}
			}
			known[key] = f
			if f.asked || now.Before(f.next) || !m.Live(group.Disks[at.Position]) {
				continue
			}
			w.keys, w.next = append(w.keys, key), f.next
			if sourceLost(m, &at) {
				w.lost++
			}
		}
		if len(w.keys) > 0 {
			due = append(due, w)
		}
	}
	r.mu.fills = known
	r.mu.Unlock()
	slices.SortStableFunc(due, func(a, b work) int { return cmp.Or(cmp.Compare(b.lost, a.lost), a.next.Compare(b.next)) })
	began := time.Now()
	for _, w := range due {
		// The next call has the newer map, and a large rebalance must not delay other checks.
		if ctx.Err() != nil || r.cfg.Maps().Epoch != m.Epoch || w.lost == 0 && time.Since(began) > passGap {
			return
		}
		r.refillGroup(ctx, m, w.group, w.keys, now)
	}
}

// refillGroup asks for the pieces of some positions, for each stripe that a local disk has.
func (r *Roll) refillGroup(ctx context.Context, m *topology.Map, g ashlar.GroupID, keys []fillKey, now time.Time) {
	q := &question{r: r, m: m, cut: now.Add(-r.cfg.Settle), failed: map[ashlar.DiskID]bool{}, only: map[int]bool{}}
	r.mu.Lock()
	for _, key := range keys {
		q.only[int(key.Position)] = true
		if seen := r.mu.fills[key].seen; seen.After(q.event) {
			q.event = seen
		}
	}
	r.mu.Unlock()
	r.walkGroup(ctx, q, g)
	if ctx.Err() != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range keys {
		f := r.mu.fills[key]
		if f == nil {
			continue
		}
		successor := m.Disks[m.Groups[g].Disks[key.Position]].ID
		f.asked = !q.broken && !q.unsettled && !q.failed[successor]
		f.next = time.Now().Add(passGap)
	}
}

// walkGroup asks about the pieces of a group that lie on local disks.
func (r *Roll) walkGroup(ctx context.Context, q *question, g ashlar.GroupID) {
	var from ashlar.StripeID
	if bits := q.m.Settings.GroupBits; bits > 0 {
		binary.BigEndian.PutUint64(from[:8], uint64(g)<<(64-bits))
	}
	for _, n := range q.m.Groups[g].Holders() {
		id := q.m.Disks[n].ID
		r.mu.Lock()
		log := r.mu.logs[id]
		r.mu.Unlock()
		for next, more := from, log != nil; more && ctx.Err() == nil; {
			var batch []held
			more = false
			err := log.EachFrom(ctx, next, func(i segment.Info) bool {
				if group, _ := q.m.Group(i.Stripe); group != g {
					return false
				}
				if len(batch) == batchLen {
					next, more = i.Stripe, true
					return false
				}
				if !i.Written.After(q.cut) || !i.Written.After(q.event) {
					batch = append(batch, held{disk: id, key: i.Key, code: i.Code, bytes: i.StripeBytes, written: i.Written})
				}
				return true
			})
			if err != nil {
				q.broken = true
				return
			}
			q.ask(ctx, batch)
		}
	}
}

// Compared returns the positions that lack no piece of a stripe on this host, other than
// those that the previous disk still has, and the epoch of the map for which that holds.
// Waits reports whether repair has pieces to make for a position.
func (r *Roll) Compared(waits func(group ashlar.GroupID, position int) bool) ([]health.Filled, ashlar.Epoch) {
	m := r.cfg.Maps()
	if !m.Formed() {
		return nil, 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.comparedLocked(m, waits), m.Epoch
}

func (r *Roll) comparedLocked(m *topology.Map, waits func(ashlar.GroupID, int) bool) (all []health.Filled) {
	for key, f := range r.mu.fills {
		if !f.asked || int(key.Group) >= len(m.Groups) {
			continue
		}
		g := &m.Groups[key.Group]
		if at := g.Fill(int(key.Position)); at != nil && at.Since == key.Since && f.basis == r.basisLocked(m, g) && !waits(key.Group, int(key.Position)) {
			all = append(all, key)
		}
	}
	return all
}

// Filled returns those of the compared positions that get nothing from their previous disk.
// Where that disk is on this host and up, the mover reports the position instead.
func (r *Roll) Filled(waits func(group ashlar.GroupID, position int) bool) (all []health.Filled) {
	m := r.cfg.Maps()
	if !m.Formed() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(r.comparedLocked(m, waits), func(key fillKey) bool {
		f := m.Groups[key.Group].Fill(int(key.Position))
		return !sourceLost(m, f) || m.Live(f.From) && r.mu.logs[m.Disks[f.From].ID] != nil
	})
}
