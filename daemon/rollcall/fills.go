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
// rebuild come first; backlog.go says how their pieces get to repair.
//
// Hosts leave stripes to one another, so a comparison holds only while the same disks of
// the group are up. After any change every host compares again.

// fillKey names a seat that is being filled.
type fillKey = health.Filled

// fill is what this host asked about one.
type fill struct {
	seen    time.Time // stripes written until then must be asked about
	basis   basis
	asked   bool
	next    time.Time
	backlog *backlog // of the last comparison, or nil
}

// basis is the state of a placement group that a comparison depends on. Each mask has one
// bit for a position's disk and one for its previous disk.
type basis struct {
	moved                     ashlar.Epoch
	used, live, doubted, here uint64
	// boots is a digest of the starts of their hosts: another release may not share a rebuild.
	boots uint64
}

func (r *Roll) basisLocked(m *topology.Map, g *topology.Group) basis {
	b := basis{moved: g.Moved}
	note := func(n topology.DiskNum, bit uint64) {
		b.used |= bit
		if m.Live(n) {
			b.live |= bit
		}
		if h := m.Host(m.Disks[n].Host); h != nil && rebuilding(m, g) {
			b.boots += binary.BigEndian.Uint64(h.Boot[8:])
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

// rebuilding reports whether that holds for any position of a placement group.
func rebuilding(m *topology.Map, g *topology.Group) bool {
	return slices.ContainsFunc(g.Fills, func(f topology.Fill) bool { return sourceLost(m, &f) })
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
			if f.asked || f.backlog.openLocked() || now.Before(f.next) || !m.Live(group.Disks[at.Position]) {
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
		r.refillGroup(ctx, m, w.group, w.keys, w.lost, now)
	}
}

// refillGroup asks for the pieces of some positions, for each stripe that a local disk has.
func (r *Roll) refillGroup(ctx context.Context, m *topology.Map, g ashlar.GroupID, keys []fillKey, lost int, now time.Time) {
	q := &question{r: r, m: m, cut: now.Add(-r.cfg.Settle), failed: map[ashlar.DiskID]bool{}, only: map[int]bool{}, shared: true}
	r.mu.Lock()
	for _, key := range keys {
		q.only[int(key.Position)] = true
		if seen := r.mu.fills[key].seen; seen.After(q.event) {
			q.event = seen
		}
	}
	r.mu.Unlock()
	b := &backlog{group: g, lost: lost, asked: *q}
	q.postpone = func(e *entry) bool {
		if slices.ContainsFunc(e.missing, func(i int) bool { return !e.rebuilt(i) }) {
			return false
		}
		b.left += len(e.missing)
		return true
	}
	for c := (cursor{}); !c.ended && ctx.Err() == nil; {
		q.ask(ctx, r.step(ctx, q, g, &c))
	}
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
		if b.left > 0 {
			f.backlog = b
		}
	}
	if b.left > 0 {
		select {
		case r.counted <- struct{}{}:
		default:
		}
	}
}

// cursor is a place in a walk through the local pieces of a placement group.
type cursor struct {
	holder int             // among those of the group
	next   ashlar.StripeID // zero before the holder's first piece
	ended  bool
}

// step returns the next pieces of a group that lie on a local disk.
func (r *Roll) step(ctx context.Context, q *question, g ashlar.GroupID, c *cursor) (batch []held) {
	holders := q.m.Groups[g].Holders()
	id, from := q.m.Disks[holders[c.holder]].ID, c.next
	bits := q.m.Settings.GroupBits
	if bits > 0 && from == (ashlar.StripeID{}) {
		binary.BigEndian.PutUint64(from[:8], uint64(g)<<(64-bits))
	}
	c.next = ashlar.StripeID{}
	if log := r.log(id); log != nil {
		err := log.EachFrom(ctx, from, func(i segment.Info) bool {
			if group, _ := q.m.Group(i.Stripe); group != g {
				return i.Stripe.Group(bits) == from.Group(bits) // the tables share their ranges of ids
			}
			if len(batch) == batchLen {
				c.next = i.Stripe
				return false
			}
			if !i.Written.After(q.cut) || !i.Written.After(q.event) {
				batch = append(batch, held{disk: id, key: i.Key, code: i.Code, bytes: i.StripeBytes, written: i.Written})
			}
			return true
		})
		if err != nil {
			q.broken, c.ended = true, true
			return nil
		}
	}
	if c.next == (ashlar.StripeID{}) {
		c.holder++
		c.ended = c.holder == len(holders)
	}
	return batch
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
		if !f.asked || f.backlog.openLocked() || int(key.Group) >= len(m.Groups) {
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
