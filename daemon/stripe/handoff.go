package stripe

// Handoff disks store the pieces whose positions are offline or full.
//
// An outage ends by itself, or with a rebuild. So those pieces are handed off only as far as the quorum needs them,
// and writes continue even without a zone. A disk stays full until somebody acts. So each piece that it rejects
// must find a handoff disk, or the write fails. To learn that in time, a write waits for nearly full disks.
// A disk may be so before the map says it. Its host then warns the writer as soon as a piece arrives, however slow
// the disk is (wire.Piece.Unawaited). An upload also waits a moment for the disks that have no spare, so that their
// warnings can arrive. A disk that is known to be full need not respond to fail a write: see stranded.go.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// canReach rejects a stripe before its body is read, if the map already shows that too few disks are online.
// Each piece needs a disk of its own.
func canReach(m *topology.Map, s ashlar.Stripe, need int) error {
	live := 0
	for i := range s.Code.Pieces() {
		if m.Seat(s.ID, i).Live {
			live++
		}
	}
	if live >= need {
		return nil
	}
	live = 0
	for n := range m.Disks {
		if m.Live(topology.DiskNum(n)) {
			live++
		}
	}
	if live >= need {
		return nil
	}
	return ashlar.E("stripe: write", s.ID.String(), ashlar.Unavailable, fmt.Errorf("%d disks are up, %d needed", live, need))
}

// handOff sends to handoff disks the pieces that full positions have rejected, also after the quorum. It then
// sends others until enough are expected to arrive: those that have failed first, and then the late ones.
func (f *flight) handOff() {
	if f.noHandoff {
		return
	}
	for i, p := range f.states {
		if homeless(p) && p.held && f.ctx.Err() == nil {
			f.sendToHandoffDisk(i)
		}
	}
	for _, lateToo := range [2]bool{false, true} {
		for i, p := range f.states {
			if f.told || f.ctx.Err() != nil || f.count(expected) >= f.need || f.count(homeless) > 0 {
				return
			}
			if !expected(p) && (lateToo || !coming(p)) {
				f.sendToHandoffDisk(i)
			}
		}
	}
}

// sendToHandoffDisk does nothing if no disk is left for the piece.
func (f *flight) sendToHandoffDisk(i int) {
	n, ok := f.nextHandoffDisk(i)
	if !ok {
		return
	}
	f.forOutage = f.forOutage || !f.states[i].rejected
	f.strays = append(f.strays, stray{uint8(i), locate.Disk(f.m, n)})
	f.send(i, n, true, func(m *topology.Map) topology.Seat { return locate.Disk(m, n) })
}

// nextHandoffDisk returns a disk for piece i that has not been tried. A rejected piece goes to an unsuitable one
// only if an outage has cost it a suitable one with space: an outage must not be what fails the write.
func (f *flight) nextHandoffDisk(i int) (topology.DiskNum, bool) {
	if f.handoffs == nil {
		f.handoffs = locate.NewHandoffs(f.m, f.stripe.ID, f.stripe.Code)
		f.space = map[topology.DiskNum]bool{}
	}
	if f.states[i].rejected {
		if n, ok := f.handoffs.InsteadOfFull(i); ok || !f.forOutage || !f.handoffs.ClaimUnavailable(i, f.hasSpace) {
			return n, ok
		}
	}
	var holders []topology.DiskNum
	for _, p := range f.states {
		if expected(p) {
			holders = append(holders, p.on)
		}
	}
	return f.handoffs.Next(holders)
}

// hasSpace goes by the disk's response to this stripe, or else by the map.
func (f *flight) hasSpace(n topology.DiskNum) bool {
	if space, known := f.space[n]; known {
		return space
	}
	return !f.c.nearlyFull(&f.m.Disks[n])
}

// saidFullFor is how long a disk that has warned, or rejected a piece, counts as nearly full, whatever the map says.
const saidFullFor = 10 * time.Minute

// nearlyFull does not rely on the map alone, which lags behind, and stands still without a placement quorum.
func (c *Coordinator) nearlyFull(d *topology.Disk) bool {
	return d.NearlyFull || within(&c.saidFull, d.ID, saidFullFor)
}

// within reports whether the time that is kept for a disk is that recent.
func within(times *sync.Map, disk ashlar.DiskID, d time.Duration) bool {
	at, found := times.Load(disk)
	return found && time.Since(at.(time.Time)) < d
}

// awaitWithoutSpare marks the pieces on their way that no other disk could take. It leaves out slow disks.
func (f *flight) awaitWithoutSpare() {
	if f.journal {
		return
	}
	var spares *locate.Handoffs
	for i := range f.states {
		p := &f.states[i]
		if p.stored || p.calls == 0 || p.late || within(&f.c.unawaited, f.m.Disks[p.on].ID, lingerPause) {
			continue
		}
		if _, silent := f.c.overdue.Load(f.m.Disks[p.on].ID); silent {
			continue
		}
		if spares == nil {
			spares = locate.NewHandoffs(f.m, f.stripe.ID, f.stripe.Code)
			for _, s := range f.strays {
				spares.Holds(f.states[s.index].on, int(s.index))
			}
		}
		p.awaited = !spares.ClaimSpare(i, f.hasSpace)
	}
}

// stopAwaiting keeps a slow disk from setting the latency of further uploads. One that has warned meanwhile is
// awaited as long as any nearly full disk.
func (f *flight) stopAwaiting() {
	f.markOverdue()
	for i, p := range f.states {
		if f.mayLackSpace(p) {
			continue
		}
		if awaited(p) {
			f.c.unawaited.Store(f.m.Disks[p.on].ID, time.Now())
		}
		f.states[i].awaited = false
	}
}

// mayLackSpace reports whether a piece is on its way that may yet turn out to have no disk with space. It no
// longer counts once it is overdue, because a slow disk must not fail the write.
func (f *flight) mayLackSpace(p pieceState) bool {
	if f.journal || p.stored || p.calls == 0 || p.overdue || !p.rejected && !f.c.nearlyFull(&f.m.Disks[p.on]) {
		return false
	}
	_, silent := f.c.overdue.Load(f.m.Disks[p.on].ID)
	return !silent
}

// markLate is called when the pieces on their way have taken StragglerTimeout longer than k others.
func (f *flight) markLate() {
	for i := range f.states {
		f.states[i].late = true
	}
	f.markOverdue()
}

// markOverdue allows twice StragglerTimeout, because a full disk waits about half of that for its compaction
// before it says so.
func (f *flight) markOverdue() {
	for i := range f.states {
		p := &f.states[i]
		if f.mayLackSpace(*p) && time.Since(p.sent) >= 2*f.c.cfg.StragglerTimeout {
			p.overdue = true
			f.c.overdue.Store(f.m.Disks[p.on].ID, true)
		}
	}
}

// errNoSpace is the error of a stripe with homeless pieces. The causes are text only, as in tell.
func (f *flight) errNoSpace() error {
	return ashlar.E("stripe: write", f.stripe.ID.String(), lossKind(f.count(lost), len(f.states)-f.need),
		fmt.Errorf("%d of %d pieces find no suitable disk with free space: %v", f.count(homeless), len(f.states), errors.Join(f.errs...)))
}

// foundSpace rejects an upload of which a stripe has run out of space after its quorum.
func (u *upload) foundSpace(ctx context.Context) error {
	for _, f := range u.flights {
		select {
		case <-f.settled:
		case <-ctx.Done():
			return ashlar.E("stripe: write", f.stripe.ID.String(), ashlar.Unavailable, context.Cause(ctx))
		}
		if err := f.noSpace.Load(); err != nil {
			return *err
		}
	}
	return nil
}

// deleteFailed deletes a stripe of a failed upload. What cannot be deleted now is an orphan: its
// owner record names the upload, which no object refers to.
func (c *Coordinator) deleteFailed(s ashlar.Stripe, strays []stray, call *deletion) {
	if err := errors.Join(c.deleteStripe(c.ctx, s, call), c.deleteStrays(c.ctx, s.ID, strays, call)); err != nil {
		c.cfg.Log.Warn("stripe: pieces of a failed upload are left over", "stripe", s.ID, "error", err)
	}
}

// deleteHandedOff deletes the pieces that are on handoff disks because their positions are full. It comes before
// the positions, as in deleteUnder. Once a position has space, the mover brings its piece, and the
// orphan search frees what this has missed.
func (c *Coordinator) deleteHandedOff(ctx context.Context, s ashlar.Stripe, call *deletion) {
	m := c.cfg.Maps()
	if !m.Formed() || s.ID.IsJournal() || !c.fullPositionLacks(ctx, m, s, call) || !c.find.Search(ctx, s.ID, s.Code.Pieces()) {
		return
	}
	var strays []stray
	for i := range s.Code.Pieces() {
		mapped := locate.Piece(m, s.ID, i).Live
		for _, at := range c.find.Piece(m, s.ID, i).Live {
			if !slices.Contains(mapped, at) {
				strays = append(strays, stray{uint8(i), at})
			}
		}
	}
	if err := c.deleteStrays(ctx, s.ID, strays, call); err != nil {
		c.cfg.Log.Warn("stripe: pieces of a deleted stripe are left on handoff disks", "stripe", s.ID, "error", err)
	}
}

// fullPositionLacks reports whether a nearly full position says within a second that it lacks its piece.
func (c *Coordinator) fullPositionLacks(ctx context.Context, m *topology.Map, s ashlar.Stripe, call *deletion) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, group := m.Group(s.ID)
	for i, n := range group.Disks[:min(len(group.Disks), s.Code.Pieces())] {
		at := locate.Disk(m, n)
		if !at.Live || !c.nearlyFull(&m.Disks[n]) {
			continue
		}
		if _, silent := call.silent.Load(at.Host); silent {
			continue
		}
		if has := locate.Has(ctx, c.cfg.Dial, at, []wire.PieceID{{Stripe: s.ID, Index: uint8(i)}}); slices.Contains(has, false) {
			return true
		}
	}
	return false
}

// deleteStrays deletes pieces from handoff disks.
func (c *Coordinator) deleteStrays(ctx context.Context, id ashlar.StripeID, strays []stray, call *deletion) error {
	m, err := c.formed("stripe: delete")
	if err != nil {
		return err
	}
	for _, s := range strays {
		ctx, cancel := context.WithTimeout(ctx, c.cfg.DeleteTimeout)
		err = errors.Join(err, c.deleteAt(ctx, m, s.at, wire.PieceID{Stripe: id, Index: s.index}, call))
		cancel()
	}
	return err
}
