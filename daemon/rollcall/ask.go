package rollcall

import (
	"context"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
	"ashlar/segment"
)

// question is one pass. It belongs to one goroutine.
type question struct {
	r *Roll
	m *topology.Map
	// cut: stripes that were written later may still be under way. Unsettled is
	// set by one that was before the last event.
	cut, event time.Time
	unsettled  bool
	// owed is what each disk is to be asked about; nil: everything.
	owed map[ashlar.DiskID]debt
	// only these positions are asked for; nil: all.
	only map[int]bool
	// shared: this host takes its share of a rebuild (backlog.go). Alone are the hosts that may not.
	shared bool
	alone  []ashlar.HostID
	// postpone, if set, is offered each settled stripe that lacks pieces. What it takes is not reported.
	postpone func(*entry) bool
	// failed disks did not answer. Broken: this host could not look itself, or
	// repair could not take what was found.
	failed map[ashlar.DiskID]bool
	broken bool
	found  int
	ours   func(context.Context, []Held)
}

// settled reports whether a stripe may be asked about.
func (q *question) settled(written time.Time) bool {
	if !written.After(q.cut) {
		return true
	}
	q.unsettled = q.unsettled || !written.After(q.event)
	return false
}

// entry is one stripe of a question.
type entry struct {
	held
	seats   []topology.Seat
	before  []topology.Seat // where pieces lie that are still to be brought to their seats
	next    int             // the seat before ours that is asked next
	left    bool
	mine    bool // it is in this host's share of a rebuild
	missing []int
}

// asking is one piece to ask a disk for. Answer is set if has is known.
type asking struct {
	e         *entry
	seat      int
	before    bool // the disk before is asked
	has, told bool
}

func (a *asking) at() topology.Seat {
	if a.before {
		return a.e.before[a.seat]
	}
	return a.e.seats[a.seat]
}

// ask goes through a batch of local pieces.
func (q *question) ask(ctx context.Context, batch []held) {
	if len(batch) == 0 || ctx.Err() != nil {
		return
	}
	entries := make([]*entry, 0, len(batch))
	for _, h := range batch {
		if e := q.enter(h); e != nil {
			entries = append(entries, e)
		}
	}
	if q.only != nil {
		q.share(ctx, entries)
	}
	q.before(ctx, entries)
	q.give(ctx, entries)
	q.behind(ctx, entries)
	q.unbrought(ctx, entries)
	if q.only == nil {
		q.leaveToRebuild(entries)
	}
	q.confirm(ctx, entries)
}

// enter returns the entry of a piece, nil if it does not belong on its disk.
func (q *question) enter(h held) *entry {
	n := h.code.Pieces()
	if int(h.key.Piece) >= n {
		return nil
	}
	e := &entry{held: h, seats: make([]topology.Seat, n), before: make([]topology.Seat, n)}
	for i := range n {
		e.seats[i] = q.m.Seat(h.key.Stripe, i)
		e.before[i], _ = q.m.Before(h.key.Stripe, i)
	}
	if e.seats[h.key.Piece].Disk != h.disk && (q.only == nil || e.before[h.key.Piece].Disk != h.disk) {
		return nil
	}
	i, ok := q.rebuilder(e)
	e.mine = ok && i == int(h.key.Piece)
	return e
}

// answersFor reports whether a stripe may be left to the host of position i, which has its
// piece. A disk that is being filled may have got it after its host compared the group.
func (q *question) answersFor(e *entry, i int) bool {
	return q.only == nil || e.before[i] == topology.Seat{}
}

// before asks the seats before ours until one has its piece: the stripe is its.
func (q *question) before(ctx context.Context, entries []*entry) {
	for ctx.Err() == nil {
		var all []*asking
		for _, e := range entries {
			for e.next < int(e.key.Piece) && !e.seats[e.next].Live {
				e.next++
			}
			if !e.left && !e.mine && e.next < int(e.key.Piece) {
				all = append(all, &asking{e: e, seat: e.next})
			}
		}
		if len(all) == 0 {
			return
		}
		q.call(ctx, all)
		for _, a := range all {
			a.e.next++
			switch {
			case a.told && a.has:
				a.e.left = q.answersFor(a.e, a.seat)
			case a.told:
				a.e.missing = append(a.e.missing, a.seat)
			}
		}
	}
}

// give hands over the stripes that are ours.
func (q *question) give(ctx context.Context, entries []*entry) {
	if q.ours == nil || ctx.Err() != nil {
		return
	}
	var ours []Held
	for _, e := range entries {
		if !e.left {
			ours = append(ours, Held{
				PieceID: wire.PieceID{Stripe: e.key.Stripe, Index: e.key.Piece}, Disk: e.disk, Code: e.code, Bytes: e.bytes, Written: e.written,
			})
		}
	}
	q.ours(ctx, ours)
}

// behind asks the positions after ours about the stripes that are ours, and all others about
// those of our share.
func (q *question) behind(ctx context.Context, entries []*entry) {
	var all []*asking
	for _, e := range entries {
		for i := 0; !e.left && i < len(e.seats); i++ {
			if (i > int(e.key.Piece) || e.mine && i != int(e.key.Piece)) && e.seats[i].Live && q.owes(e, i) {
				all = append(all, &asking{e: e, seat: i})
			}
		}
	}
	q.call(ctx, all)
	for _, a := range all {
		if a.told && !a.has {
			a.e.missing = append(a.e.missing, a.seat)
		}
	}
}

// owes reports whether the disk of seat i is to be asked about the stripe.
func (q *question) owes(e *entry, i int) bool {
	if q.only != nil {
		return q.only[i]
	}
	if q.owed == nil {
		return true
	}
	for _, at := range [2]topology.Seat{e.seats[i], e.before[i]} {
		if d, ok := q.owed[at.Disk]; ok && !e.written.Before(d.From.Add(-back)) {
			return true
		}
	}
	return false
}

// unbrought takes out of what is missing the pieces that the disks before still have: the
// hosts of those bring them (daemon/mover).
func (q *question) unbrought(ctx context.Context, entries []*entry) {
	var all []*asking
	for _, e := range entries {
		for _, i := range e.missing {
			if !e.left && e.before[i].Live {
				all = append(all, &asking{e: e, seat: i, before: true})
			}
		}
	}
	q.call(ctx, all)
	for _, a := range all {
		if a.has || !a.told {
			a.e.missing = slices.DeleteFunc(a.e.missing, func(i int) bool { return i == a.seat })
		}
		if !a.told { // the question stays open for both
			q.failed[a.e.seats[a.seat].Disk] = true
		}
	}
}

// confirm looks a second time at what is missing and reports what still is.
func (q *question) confirm(ctx context.Context, entries []*entry) {
	var all []*asking
	for _, e := range entries {
		if e.left || len(e.missing) == 0 {
			continue // complete, or another's
		}
		if q.only != nil && !q.settled(e.written) {
			continue // the piece may still be in flight
		}
		if q.postpone != nil && q.postpone(e) {
			continue
		}
		// All of them, also if they are more than the parity: some may be on handoff disks.
		for _, i := range e.missing {
			all = append(all, &asking{e: e, seat: i})
		}
	}
	if len(all) == 0 {
		return
	}
	pause(ctx, q.r.cfg.confirm)
	q.call(ctx, all)
	until := time.Now().Add(describeFor)
	for _, a := range all {
		if a.told && !a.has {
			q.report(ctx, a.e, []int{a.seat}, time.Now().Before(until))
		}
	}
}

// report hands missing pieces of a stripe to repair, unless the local one is gone too.
func (q *question) report(ctx context.Context, e *entry, positions []int, withOwner bool) {
	miss := stripe.Missed{PieceID: wire.PieceID{Stripe: e.key.Stripe}, Code: e.code, StripeBytes: e.bytes, Written: e.written}
	// If the stripe is deleted while it waits for repair, only its owner's row can tell
	// that from a loss. Without the owner all rows have to be read.
	if withOwner {
		began := time.Now()
		if record, ok := q.describe(ctx, e.held); ok {
			miss.Owner, miss.Written = record.Owner, record.Written
		} else if time.Since(began) > callMax/2 {
			q.failed[e.disk] = true
		}
	}
	if !q.r.has(e.disk, e.key) {
		return
	}
	for _, i := range positions {
		miss.Index = uint8(i)
		q.found++
		q.r.missing.Add(1)
		if !q.r.cfg.Missing(miss) {
			q.broken = true
		}
	}
}

// describe reads the header of a local piece.
func (q *question) describe(ctx context.Context, h held) (wire.Piece, bool) {
	i := slices.IndexFunc(q.m.Disks, func(d topology.Disk) bool { return d.ID == h.disk })
	if i < 0 {
		return wire.Piece{}, false
	}
	host, err := q.r.cfg.Dial(q.m.Disks[i].Host)
	if err != nil {
		return wire.Piece{}, false
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	record, err := host.DescribePiece(ctx, wire.PieceRange{PieceID: wire.PieceID{Stripe: h.key.Stripe, Index: h.key.Piece}, Disk: h.disk, Epoch: q.m.Epoch})
	return record, err == nil
}

// has reports whether a local disk still holds a piece.
func (r *Roll) has(disk ashlar.DiskID, key segment.Key) bool {
	log := r.log(disk)
	return log != nil && log.Has(key)
}

// log returns that of a local disk, nil for any other.
func (r *Roll) log(disk ashlar.DiskID) Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.logs[disk]
}

// call asks every disk about its pieces, in one call each.
func (q *question) call(ctx context.Context, all []*asking) {
	by := map[topology.Seat][]*asking{}
	for _, a := range all {
		by[a.at()] = append(by[a.at()], a)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex // guards q.failed
	tokens := make(chan struct{}, callsMax)
	for at, list := range by {
		tokens <- struct{}{}
		wg.Go(func() {
			defer func() { <-tokens }()
			for len(list) > 0 {
				n := min(len(list), batchLen)
				if err := q.one(ctx, at, list[:n]); err != nil {
					mu.Lock()
					q.failed[at.Disk] = true
					mu.Unlock()
					return
				}
				list = list[n:]
			}
		})
	}
	wg.Wait()
}

func (q *question) one(ctx context.Context, at topology.Seat, list []*asking) error {
	host, err := q.r.cfg.Dial(at.Host)
	if err != nil {
		return err
	}
	ids := make([]wire.PieceID, len(list))
	for i, a := range list {
		ids[i] = wire.PieceID{Stripe: a.e.key.Stripe, Index: uint8(a.seat)}
	}
	ctx, cancel := context.WithTimeout(ctx, callMax)
	defer cancel()
	has, err := host.HasPieces(ctx, at.Disk, ids)
	if err != nil {
		return err
	}
	q.r.asked.Add(uint64(len(ids)))
	for i, a := range list {
		a.has, a.told = has[i], true
	}
	return nil
}
