package repair

// A piece can wait on its handoff disk for months. Meanwhile a rebuild or a move may give another position of the
// stripe to that disk, or to one that fails together with it. The piece is then copied to a disk that suits.
// Nothing is deleted here: both hosts move their copies once the position has space.

import (
	"context"
	"slices"

	"ashlar"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/ec"
	"ashlar/internal/diskstate"
	"ashlar/placement/topology"
)

// spreadsAsWell reports whether a stripe survives as much with its handoff disks as at its positions.
func spreadsAsWell(m *topology.Map, id ashlar.StripeID, code ashlar.Code, handedOff locate.HandedOff) bool {
	_, group := m.Group(id)
	positions := group.Disks[:min(len(group.Disks), code.Pieces())]
	disks := slices.Clone(positions)
	for i := range disks {
		if on, found := handedOff.Disk(i); found {
			if disk, n := m.DiskByID(on); disk != nil {
				disks[i] = n
			}
		}
	}
	return m.SpreadsAsWell(code, disks, positions)
}

// keepSpread returns the handoff disk on which piece i is to count. That is from, unless another one suits better.
// If the copy fails, the next look tries again.
func (w *work) keepSpread(i int, from topology.Seat) topology.Seat {
	miss, all := w.job.missed, w.job.set.handedOff
	staying := w.stayingBeside(i)
	suits := func(at topology.Seat) bool {
		return spreadsAsWell(w.m, miss.Stripe, miss.Code, all.With(i, at.Disk)) ||
			spreadsAsWell(w.m, miss.Stripe, miss.Code, staying.With(i, at.Disk))
	}
	if miss.Stripe.IsJournal() || suits(from) {
		return from
	}
	to, found := w.suitableDisk(i, staying)
	if found {
		w.q.find.Search(w.ctx, miss.Stripe, miss.Code.Pieces()) // another host may have made the copy
	}
	for _, at := range w.elsewhere(i) {
		if suits(at) && w.check(i, at) == nil {
			return at
		}
	}
	if !found || !w.lacksOthers(w.ctx, to, i) {
		return from
	}
	if err := w.copyPiece(i, from, to); err != nil {
		w.q.cfg.Log.Warn("repair: a piece stays on an unsuitable handoff disk", "stripe", miss.Stripe, "piece", i, "error", err)
		return from
	}
	return to
}

// stayingBeside returns the suitable handoff disks of the pieces other than i. The remaining pieces count at their
// positions until they are copied too, because one copy cannot make up for two unsuitable disks.
func (w *work) stayingBeside(i int) (staying locate.HandedOff) {
	miss, others := w.job.missed, w.job.set.handedOff.Without(i)
	if spreadsAsWell(w.m, miss.Stripe, miss.Code, others) {
		return others
	}
	for other := range miss.Code.Pieces() {
		if disk, found := others.Disk(other); found && spreadsAsWell(w.m, miss.Stripe, miss.Code, staying.With(other, disk)) {
			staying = staying.With(other, disk)
		}
	}
	return staying
}

// suitableDisk goes by the map alone, so that a stripe without one costs no reads.
func (w *work) suitableDisk(i int, staying locate.HandedOff) (topology.Seat, bool) {
	miss := w.job.missed
	_, group := w.m.Group(miss.Stripe)
	handoffs := locate.NewHandoffs(w.m, miss.Stripe, miss.Code)
	for other := range miss.Code.Pieces() {
		if at, known := w.knownHandoffDisk(other); known {
			_, n := w.m.DiskByID(at.Disk)
			handoffs.Holds(n, other)
			if _, stays := staying.Disk(other); !stays && other < len(group.Disks) {
				handoffs.Holds(group.Disks[other], other) // n stays taken
			}
		}
	}
	n, found := handoffs.InsteadOfFull(i)
	if !found || w.m.Disks[n].NearlyFull || w.m.Disks[n].Drain || w.m.Disks[n].LastResort {
		return topology.Seat{}, false
	}
	return locate.Disk(w.m, n), true
}

// copyPiece takes the header from the piece's record, because the report may be wrong.
func (w *work) copyPiece(i int, from, to topology.Seat) error {
	told, err := w.describeAt(i, from, diskstate.SkipSuspected)
	if err != nil {
		return err
	}
	if told.Code != w.job.missed.Code || told.StripeBytes != w.job.missed.StripeBytes {
		w.q.correct(told)
		return errMisreported
	}
	if len(w.made) == 0 {
		b, err := w.get(w.layout.PieceBytes())
		if err != nil {
			return err
		}
		w.made = append(w.made, b)
	}
	data := w.made[0]
	if err := w.spend(2 * len(data)); err != nil {
		return err
	}
	if err := w.columns(func(lo, hi int) error { return w.readAt(i, from, lo, data[lo:hi], diskstate.SkipSuspected) }); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(w.ctx, callMax)
	defer cancel()
	group, _ := w.m.Group(w.job.missed.Stripe)
	piece := &wire.Piece{
		PieceID: w.id(i), Epoch: w.m.Epoch, Group: group, Code: told.Code, StripeBytes: told.StripeBytes,
		Owner: told.Owner, Written: told.Written, Data: data, Sum: ec.Sum(0, data),
	}
	if told.Owner == (ashlar.Owner{}) {
		piece.Encrypted = told.Encrypted
	}
	if err := w.put(ctx, to, piece); err != nil {
		return err
	}
	w.q.stats.bytes.Add(uint64(len(data)))
	return w.readBack(i, to, data)
}
