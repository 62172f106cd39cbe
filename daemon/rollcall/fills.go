package rollcall

import (
	"cmp"
	"context"
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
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
// Hosts delegate stripes to one another, so a comparison holds only while the same disks of
// the group are up. After any change every host compares again.

// fillKey names a position that is being filled.
type fillKey = health.Filled

// fill is the state of this host's comparison for one.
type fill struct {
	basis    basis
	required time.Time // when this basis was first seen: stripes written until then must be compared
	compared bool
	retryAt  time.Time
	backlog  *backlog // of the last comparison, or nil
	listed   float64  // the fraction of the position whose missing pieces are known
}

// basis is the state of a placement group that a comparison depends on. Each mask has one
// bit for a position's disk and one for its previous disk.
type basis struct {
	moved                                  ashlar.Epoch
	used, online, readable, doubted, local uint64
	removals                               uint64 // of local disks, whose pieces were skipped meanwhile
}

// basisLocked keeps its results for the last map, because every poll and heartbeat needs those of all groups.
func (r *Roll) basisLocked(m *topology.Map, g *topology.Group) basis {
	if r.mu.basesOf != m {
		r.mu.basesOf, r.mu.bases = m, map[*topology.Group]basis{}
	}
	b, ok := r.mu.bases[g]
	if !ok {
		b = r.newBasisLocked(m, g)
		r.mu.bases[g] = b
	}
	return b
}

func (r *Roll) newBasisLocked(m *topology.Map, g *topology.Group) basis {
	b := basis{moved: g.Moved}
	note := func(n topology.DiskNum, bit uint64) {
		b.used |= bit
		b.removals += r.mu.removals[m.Disks[n].ID]
		if m.Live(n) {
			b.online |= bit
		}
		if m.Readable(n) {
			b.readable |= bit
		}
		if m.Disks[n].Doubt != 0 {
			b.doubted |= bit
		}
		if r.mu.logs[m.Disks[n].ID] != nil {
			b.local |= bit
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

// dueGroup is a placement group with positions to compare.
type dueGroup struct {
	id        ashlar.GroupID
	positions []fillKey
	rebuilds  int // how many of them have lost their source
	retryAt   time.Time
}

// firstListAfter is how long a rebuild compares before repair begins with a part of the groups. Their pieces lie
// far apart, so that is worthwhile only if the others take long.
const firstListAfter = 5 * time.Second

// compareFills compares the positions that are being filled, as far as that is due.
func (r *Roll) compareFills(ctx context.Context, m *topology.Map, now time.Time) {
	due := r.updateFills(m, now)
	slices.SortStableFunc(due, func(a, b dueGroup) int {
		return cmp.Or(cmp.Compare(b.rebuilds, a.rebuilds), a.retryAt.Compare(b.retryAt))
	})
	round := &fillRound{r: r, m: m, now: now, lists: drafts{}}
	defer round.publish(ctx)
	began, publishAfter := time.Now(), firstListAfter
	r.pace = pace{resumed: began}
	for _, g := range due {
		// The next call has the newer map, and a large rebalance must not delay other checks.
		if ctx.Err() != nil || r.cfg.Maps().Epoch != m.Epoch || g.rebuilds == 0 && time.Since(began) > retryPause {
			return
		}
		if list := r.draft(round.lists, m, g); !list.full && !r.awaitsFullList(list.target) {
			round.compareGroup(ctx, g, list)
		}
		if worked := time.Since(began) - r.pace.rested; worked > publishAfter {
			round.publish(ctx)
			publishAfter = 2 * worked // so that the lists are few
		}
	}
}

// updateFills forgets the comparisons that a map has outdated, and returns what is due.
func (r *Roll) updateFills(m *topology.Map, now time.Time) (due []dueGroup) {
	r.mu.Lock()
	defer r.mu.Unlock()
	fills := make(map[fillKey]*fill, len(r.mu.fills))
	for n := range m.Groups {
		group := &m.Groups[n]
		if len(group.Fills) == 0 {
			continue
		}
		b := r.basisLocked(m, group)
		if b.local == 0 {
			continue
		}
		g := dueGroup{id: ashlar.GroupID(n)}
		for _, at := range group.Fills {
			key := fillKey{Group: g.id, Position: at.Position, Since: at.Since}
			f := r.mu.fills[key]
			if f == nil || f.basis != b {
				f = &fill{basis: b, required: now}
			}
			fills[key] = f
			if f.compared || f.backlog.openLocked() || now.Before(f.retryAt) || !m.Live(group.Disks[at.Position]) {
				continue
			}
			g.positions, g.retryAt = append(g.positions, key), f.retryAt
			if sourceLost(m, &at) {
				g.rebuilds++
			}
		}
		if len(g.positions) > 0 {
			due = append(due, g)
		}
	}
	r.mu.fills = fills
	return due
}

// fillRound is one call of compareFills.
type fillRound struct {
	r        *Roll
	m        *topology.Map
	now      time.Time
	lists    drafts
	suspects suspects // of all placement groups
	// unrecorded are the comparisons that still had suspects when they ended.
	unrecorded []groupComparison
}

// groupComparison is the comparison of one placement group.
type groupComparison struct {
	*comparison
	group   dueGroup
	list    *worklist
	backlog *backlog
}

// publish completes the comparisons so far, and then hands their lists to the feeder, which would drop the stripes of
// a group that is not recorded.
func (round *fillRound) publish(ctx context.Context) {
	for _, c := range round.unrecorded {
		c.confirmAll(ctx)
		c.record(ctx)
	}
	round.unrecorded = nil
	round.r.publish(round.lists)
}

// compareGroup reports the pieces that some positions lack. Those of a rebuild go to a list.
func (round *fillRound) compareGroup(ctx context.Context, g dueGroup, list *worklist) {
	r, m := round.r, round.m
	c := r.newComparison(scope{m: m, settled: round.now.Add(-r.cfg.Settle), filling: map[int]bool{}, rebuilds: true})
	c.suspects = &round.suspects
	r.mu.Lock()
	for _, key := range g.positions {
		c.filling[int(key.Position)] = true
		c.required = latest(r.mu.fills[key].required, c.required)
	}
	r.mu.comparedUntil = latest(r.mu.comparedUntil, c.required)
	r.mu.Unlock()
	b := &backlog{}
	c.postpone = func(s *candidate) bool {
		if !s.lacksOnlyLost() {
			return false
		}
		d, needed := c.rank(ctx, s)
		if !needed {
			return true
		}
		if r.list(list, d) {
			b.unqueued += len(s.missing)
			b.bytes += s.pieceBytes(len(s.missing))
		} else {
			c.failed = true
		}
		return true
	}
	for at := (cursor{}); !at.ended && ctx.Err() == nil; {
		c.compareNext(ctx, g.id, &at)
		r.watch.Step()
		if !endangered(m, g.id) {
			r.pace.yield(ctx, r.cfg.Busy)
		}
	}
	ended := groupComparison{comparison: c, group: g, list: list, backlog: b}
	if c.unconfirmed > 0 {
		round.unrecorded = append(round.unrecorded, ended)
	} else {
		ended.record(ctx)
	}
}

// record stores the result of a comparison whose suspects are confirmed.
func (c groupComparison) record(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	r, g, b := c.r, c.group, c.backlog
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, key := range g.positions {
		f := r.mu.fills[key]
		f.compared = !c.failed && !c.unsettled && !c.silentAt(g.id, int(key.Position))
		f.retryAt = time.Now().Add(retryPause)
		if !c.failed && !c.silentAt(g.id, int(key.Position)) {
			f.listed = f.basis.share(key.Position)
		}
		if b.unqueued > 0 {
			f.backlog = b
		}
	}
	if b.unqueued > 0 {
		c.list.backlogs[g.id] = b
	}
}

// silentAt reports whether the disk of a position did not respond.
func (c *comparison) silentAt(g ashlar.GroupID, position int) bool {
	return c.silent[c.m.Disks[c.m.Groups[g].Disks[position]].ID]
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
		if !f.compared || f.backlog.openLocked() || int(key.Group) >= len(m.Groups) {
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
func (r *Roll) Filled(waits func(group ashlar.GroupID, position int) bool) []health.Filled {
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
