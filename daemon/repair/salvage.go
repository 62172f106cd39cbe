package repair

// Stripes with fewer than k intact pieces, of which the damaged ones are readable in part.

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/internal/peer"
	"ashlar/ec"
	"ashlar/placement/topology"
)

// salvage makes some columns of the pieces in todo from all that is readable, their own remains included.
func (w *work) salvage(coder *ec.Coder, lo, hi int) error {
	if err := w.spend(int(w.job.missed.Code.K) * (hi - lo)); err != nil {
		return err
	}
	var intact, others []ec.Source
	for i := range w.job.missed.Code.Pieces() {
		for _, at := range w.places(i).Live {
			source := ec.Source{Piece: i, Read: func(off int, dst []byte) error {
				err := w.readAt(i, at, off, dst, peer.SalvageEffort(off, len(dst)))
				w.used[i] = w.used[i] || err == nil
				return err
			}}
			if w.used[i] && !w.bad[i] {
				intact = append(intact, source)
			} else {
				others = append(others, source)
			}
		}
	}
	var want []ec.Part
	for n, i := range w.todo {
		want = append(want, ec.Part{Piece: i, Off: lo, Data: w.made[n][lo:hi]})
	}
	if err := coder.Salvage(slices.Concat(w.paddingSources(), intact, others), want); err != nil {
		w.beyondRepair = ashlar.Is(err, ashlar.Corrupt)
		return ashlar.E("repair: read", w.job.missed.Stripe.String(), ashlar.Unavailable, fmt.Errorf("%w: %v", errTooFew, err))
	}
	w.salvaged = true
	return nil
}

// salvagedWrites is how often a salvaged piece is written until it reads back intact.
const salvagedWrites = 3

// storeSalvaged stores the pieces in todo. A write replaces the readable parts of the old piece, which the
// stripe needs. If it goes wrong they exist only in memory, so it is repeated, and the others are still made.
func (w *work) storeSalvaged(made [][]byte) (failure error) {
	for n, i := range w.todo {
		err := w.store(i, made[n])
		for writes := 1; writes < salvagedWrites && ashlar.Is(err, ashlar.Corrupt); writes++ {
			err = w.store(i, made[n])
		}
		if err != nil {
			failure = err
		}
	}
	return failure
}

// examinable returns a failed disk that still serves reads and should have a missing piece, if the stripe
// may be unreadable. Nothing can be written there, but an attempt finds out whether to report the object.
func (j *job) examinable(m *topology.Map) (disk ashlar.DiskID, ok bool) {
	_, group := m.Group(j.missed.Stripe)
	lacking := 0
	for i, n := range group.Disks[:min(len(group.Disks), j.missed.Code.Pieces())] {
		if j.missing[i] || !m.Readable(n) {
			lacking++
		}
		if j.missing[i] && m.Readable(n) {
			disk, ok = m.Disks[n].ID, true
		}
	}
	return disk, ok && lacking > int(j.missed.Code.M)
}

// rereadBackoff is the pause before a stripe at an impasse is read again. A bad sector may become readable,
// but each try costs its drive seconds.
var rereadBackoff = ashlar.Backoff{Min: pauseMax, Max: time.Hour}

// impasse is the result of an attempt that another one would only repeat: the stripe is damaged beyond
// repair, or has no disk to be repaired on. It holds for one map and one set of missing pieces.
type impasse struct {
	epoch ashlar.Epoch
	until time.Time
	times int
	owner ashlar.Owner // zero if it is not known
}

// noteImpasse keeps the next attempts from reading the stripe.
func (w *work) noteImpasse(owner ashlar.Owner) {
	w.q.mu.Lock()
	defer w.q.mu.Unlock()
	if j := w.q.mu.stripes[w.job.missed.Stripe]; j != nil {
		until := time.Now().Add(rereadBackoff.Pause(j.impasse.times))
		j.impasse = impasse{epoch: w.m.Epoch, until: until, times: j.impasse.times + 1, owner: owner}
	}
}

// atImpasse reports whether the last attempt's result still holds. The deletion of the object ends it.
func (w *work) atImpasse() bool {
	last := w.job.impasse
	if last.epoch != w.m.Epoch || !time.Now().Before(last.until) {
		return false
	}
	if last.owner == (ashlar.Owner{}) {
		return true
	}
	_, refers, err := w.q.cfg.Refers(w.ctx, w.job.missed.Stripe, last.owner)
	return refers || err != nil
}

// replaceJournal has a stripe of the journal replaced that is of no use any more. It ignores other stripes.
func (w *work) replaceJournal() error {
	if !w.job.missed.Stripe.IsJournal() || w.q.cfg.ReplaceJournal == nil {
		return nil
	}
	if err := w.q.cfg.ReplaceJournal(w.ctx, w.job.missed.Stripe); err != nil {
		return err
	}
	if time.Since(w.job.missed.Written).Abs() < commitMax {
		return errors.New("the stripe is damaged, and the journal may not list it yet")
	}
	return nil
}
