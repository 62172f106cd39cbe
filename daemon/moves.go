package daemon

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/mover"
	"ashlar/daemon/orphan"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/placement/health"
	"ashlar/segment"
)

// newMover returns the mover of this host's disks.
func (h *Host) newMover(memory *buffer.Share) *mover.Mover {
	cfg := mover.Config{
		Maps: h.place.Map, Dial: h.disksOf, Memory: memory, Spend: h.spend, Missing: h.forgotten, Waits: h.repairsWait,
		Leftover: func(ctx context.Context, all []rollcall.Held) { h.leftover.Look(ctx, all) },
		Young:    time.Duration(h.cfg.OrphanGrace), JournalListed: h.journalListed, Log: h.log,
		Pending: h.repairPending, Yields: h.yields, TempDir: h.cfg.Dir, TempSpace: h.tempSpace,
	}
	if referee := h.withJournal(); referee != nil {
		cfg.Refers = func(ctx context.Context, id ashlar.StripeID, o ashlar.Owner) (bool, error) {
			refers, err := referee.Refers(ctx, o.Bucket, o.Key, []ashlar.Extent{{Write: id.Write(), Part: o.Part}})
			return err != nil || refers[0], err
		}
	}
	return mover.New(cfg)
}

// searchLeftovers returns the orphan search for displaced pieces without a row. It frees only the copies on
// this host: the ordinary search finds those that are at their positions.
func (h *Host) searchLeftovers(orphans orphan.Config) *orphan.Search {
	orphans.Delete = h.mover.Free
	return orphan.New(orphans)
}

// stored tells the consistency check and the mover of a piece that a local disk has stored.
func (h *Host) stored(p *wire.Piece) {
	h.roll.Stored(p)
	h.mover.Stored(p)
}

func (h *Host) seen(disk ashlar.DiskID, i segment.Info) { h.mover.Seen(disk, i) }

func (h *Host) releasing(disk ashlar.DiskID, id wire.PieceID) bool {
	return h.mover.Releasing(disk, id)
}

// repairsWait reports whether repair has pieces to rebuild for a position. It is also true until repair has
// started.
func (h *Host) repairsWait(group ashlar.GroupID, position int) bool {
	q := h.repairs.Load()
	return q == nil || q.Waits(group, position)
}

func (h *Host) repairPending(id wire.PieceID) bool {
	q := h.repairs.Load()
	return q != nil && q.Pending(id)
}

// untried counts the stripes that repair has not tried yet.
func (h *Host) untried() map[ashlar.GroupID]int {
	if q := h.repairs.Load(); q != nil {
		return q.Untried()
	}
	return nil
}

// busy reports whether repair and moves should yield to clients that read or write through this
// host. Hard disks need none of that: their scheduler lets clients go first.
func (h *Host) busy() bool { return h.hasClients() && !h.disks.rotate() }

func (h *Host) hasClients() bool {
	c := h.serving.Load()
	return c != nil && c.Active()
}

func (h *Host) yields() bool {
	q := h.repairs.Load()
	return q != nil && q.Yields()
}

// rotate reports whether the host has disks in service, and all of them are hard disks.
func (d *disks) rotate() (all bool) {
	for _, s := range d.all() {
		s.mu.Lock()
		serves, rotating := s.disk != nil, s.label.Rotating || d.cfg.ModelHardDisks
		s.mu.Unlock()
		if serves && !rotating {
			return false
		}
		all = all || serves
	}
	return all
}

// spend waits until a piece may be moved. Moves and repair share one budget.
func (h *Host) spend(ctx context.Context, bytes int) error {
	q := h.repairs.Load()
	if q == nil {
		return ashlar.E("daemon: move", h.cfg.Name, ashlar.Unavailable, errors.New("the host is starting"))
	}
	return q.Spend(ctx, 2*bytes, false) // read here, written there
}

// moves returns the progress of moves and rebuilds, for the heartbeat.
func (h *Host) moves() health.Moves {
	r := h.mover.Moves()
	r.Filled = append(r.Filled, h.roll.Filled(h.repairsWait)...)
	r.Compares = true
	r.Compared, r.ComparedAt = h.roll.Compared(h.repairsWait)
	r.Listed.Add(h.roll.Listed())
	if q := h.repairs.Load(); q != nil {
		stats := q.Stats()
		r.Done += stats.Bytes
		r.PiecesDone += stats.Repaired
		r.Listed.Add(q.Left())
	}
	return r
}
