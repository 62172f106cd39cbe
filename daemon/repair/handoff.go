package repair

// Pieces whose position is full. They go to a handoff disk, whose host moves them once there is space.

import (
	"context"
	"iter"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/daemon/locate"
	"ashlar/daemon/wire"
	"ashlar/internal/diskstate"
	"ashlar/internal/parallel"
	"ashlar/placement/topology"
)

// searchesAtOnce stripes share a sweep over the disks.
const searchesAtOnce = 256

// parkingBackoff is the pause between looks at pieces that wait for space, which may take months.
var parkingBackoff = ashlar.Backoff{Min: pauseMin, Max: 15 * time.Minute}

// parking is the rest of a stripe whose missing pieces are all intact on handoff disks. A new map ends it, because
// a disk may have failed or got space. So does another missing piece.
type parking struct {
	epoch ashlar.Epoch
	until time.Time
}

func (p parking) holds(m *topology.Map, now time.Time) bool {
	return p.epoch == m.Epoch && now.Before(p.until)
}

// park notes that piece i is intact on a handoff disk. The stripe rests once that is so for all missing pieces.
func (w *work) park(i int) {
	w.parked[i] = true
	w.update(func(j *job) {
		if j.missing == w.parked {
			j.parking = parking{w.m.Epoch, time.Now().Add(parkingBackoff.Pause(w.job.failures))}
		}
	})
}

// nearlyFull reports whether the disk at the position of piece i is.
func nearlyFull(m *topology.Map, id ashlar.StripeID, i int) bool {
	_, group := m.Group(id)
	return i < len(group.Disks) && m.Disks[group.Disks[i]].NearlyFull
}

// knownHandoffDisk returns the live disk on which piece i was reported or last seen.
func (w *work) knownHandoffDisk(i int) (topology.Seat, bool) {
	if id, found := w.job.set.handedOff.Disk(i); found {
		if disk, n := w.m.DiskByID(id); disk != nil && w.m.Live(n) {
			return locate.Disk(w.m, n), true
		}
	}
	return topology.Seat{}, false
}

// update changes the stripe's job, if it is still queued.
func (w *work) update(change func(*job)) {
	w.q.mu.Lock()
	defer w.q.mu.Unlock()
	if j := w.q.mu.stripes[w.job.missed.Stripe]; j != nil {
		change(j)
	}
}

// noteHandedOff records that piece i is intact on a handoff disk, and puts the next attempt off.
func (w *work) noteHandedOff(i int, at topology.Seat) {
	w.q.putOff(w.job.missed.Stripe)
	w.update(func(j *job) {
		if j.missing[i] {
			w.q.setHandedOffLocked(j, j.set.handedOff.With(i, at.Disk))
		}
	})
}

// abandoned reports whether piece i stays on its handoff disk until the orphan search frees it. Waiting for it
// would keep the cluster degraded, and its position incomplete.
func (w *work) abandoned(i int, at topology.Seat) bool {
	if w.q.cfg.MoverSkips == nil || time.Now().UnixNano() < w.q.noLookupUntil.Load() {
		return false
	}
	record, err := w.describeAt(i, at, diskstate.FullEffort)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(w.ctx, lookupMax)
	defer cancel()
	id := w.job.missed.Stripe
	skips := w.q.cfg.MoverSkips(ctx, id, record.Owner, record.Written)
	if ctx.Err() != nil {
		w.q.noLookupUntil.Store(time.Now().Add(lookupPause).UnixNano())
	}
	return skips && (id.IsJournal() || !w.kept(ctx, record.Owner))
}

func (w *work) forgetHandoffDisk(i int) {
	w.update(func(j *job) { w.q.setHandedOffLocked(j, j.set.handedOff.Without(i)) })
}

// notHandedOff yields the stripes that are still at risk after a search for the pieces that full disks lack. Those
// that need no search come first.
func (q *Queue) notHandedOff(ctx context.Context, risky []job) iter.Seq[job] {
	return func(yield func(job) bool) {
		var doubtful []*work
		for _, j := range risky {
			if j.failures == 0 && lacksAtFullDisk(q.cfg.Maps(), &j) {
				doubtful = append(doubtful, &work{q: q, m: q.cfg.Maps(), job: j, ctx: ctx})
			} else if !yield(j) {
				return
			}
		}
		for some := range slices.Chunk(doubtful, searchesAtOnce) {
			parallel.Each(len(some), slices.All(some), func(_ int, w *work) { w.search() })
			for _, w := range some {
				if w.noteFound() && !yield(w.job) {
					return
				}
			}
		}
	}
}

func lacksAtFullDisk(m *topology.Map, j *job) bool {
	for i, missing := range j.missing {
		if missing && nearlyFull(m, j.missed.Stripe, i) {
			return true
		}
	}
	return false
}

// noteFound records what the search has found, unless an attempt knows better. It reports whether the stripe is
// still at risk.
func (w *work) noteFound() (atRisk bool) {
	w.update(func(j *job) {
		for i, missing := range j.missing {
			if !missing || j.failures > 0 {
				continue
			}
			if found := w.elsewhere(i); len(found) > 0 {
				w.q.setHandedOffLocked(j, j.set.handedOff.With(i, found[0].Disk))
			}
		}
		atRisk = survives(w.m, j.missed.Stripe, j.missed.Code, j.missing, j.set.handedOff).Disks <= 0
	})
	return atRisk
}

// put stores a piece on one disk.
func (w *work) put(ctx context.Context, at topology.Seat, piece *wire.Piece) error {
	host, err := w.q.cfg.Dial(at.Host)
	if err != nil {
		return err
	}
	piece.Disk = at.Disk
	return host.PutPiece(ctx, piece)
}

// handOff returns the handoff disk that has the piece now, and whether it was written for that. It returns
// the position's error if no disk takes it.
func (w *work) handOff(ctx context.Context, piece *wire.Piece, full error) (_ topology.Seat, written bool, _ error) {
	i := int(piece.Index)
	if w.handoffs == nil {
		w.findHandoffs()
	}
	for _, at := range w.elsewhere(i) {
		if w.check(i, at) == nil {
			return at, false, nil
		}
	}
	for ctx.Err() == nil {
		n, found := w.handoffs.InsteadOfFull(i)
		if !found {
			n, found = w.handoffs.Anywhere(i)
		}
		if !found {
			break
		}
		if at := locate.Disk(w.m, n); w.lacksOthers(ctx, at, i) && w.put(ctx, at, piece) == nil {
			return at, true, nil
		}
	}
	return topology.Seat{}, false, full
}

// findHandoffs looks for the pieces that were handed off before.
func (w *work) findHandoffs() {
	miss := w.job.missed
	w.search()
	w.handoffs = locate.NewHandoffs(w.m, miss.Stripe, miss.Code)
	for i := range miss.Code.Pieces() {
		for _, at := range w.elsewhere(i) {
			_, n := w.m.DiskByID(at.Disk)
			w.handoffs.Holds(n, i)
		}
	}
}

// elsewhere returns the handoff disks on which a search has found a piece, or on which it is known to be.
func (w *work) elsewhere(i int) []topology.Seat {
	id := w.job.missed.Stripe
	mapped := locate.Piece(w.m, id, i).Live
	places := w.q.find.Piece(w.m, id, i).Live
	if known, isKnown := w.knownHandoffDisk(i); isKnown && !slices.Contains(places, known) {
		places = append(places, known)
	}
	return slices.DeleteFunc(places, func(at topology.Seat) bool { return slices.Contains(mapped, at) })
}

// lacksOthers reports whether a disk confirms that it has no piece of the stripe but piece i. The search may be
// seconds old, and ignores the previous disks of positions.
func (w *work) lacksOthers(ctx context.Context, at topology.Seat, i int) bool {
	others := make([]wire.PieceID, 0, ashlar.PiecesMax)
	for other := range w.job.missed.Code.Pieces() {
		if other != i {
			others = append(others, w.id(other))
		}
	}
	has, err := peer.Has(ctx, w.q.cfg.Dial, at, lookupMax, others...)
	return err == nil && !slices.Contains(has, true)
}
