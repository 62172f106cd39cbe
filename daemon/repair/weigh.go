package repair

// How many further failures the worst queued stripe survives, for the health status.
//
// A stripe that is being deleted loses its pieces one by one and looks like one at risk. So
// the queue reports that no further disk may fail only after the metadata has confirmed that
// an object refers to such a stripe. One confirmed stripe is enough. Before that lookup, pieces
// that full disks lack are searched for on handoff disks.

import (
	"context"
	"time"

	"ashlar"
	"ashlar/daemon/internal/loop"
	"ashlar/daemon/locate"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

const (
	// reconfirmAfter is how long a confirmed risk is valid before it is confirmed again.
	reconfirmAfter = 10 * time.Second
	// lookupMax bounds a lookup. One that takes longer counts as a confirmation.
	lookupMax = 3 * time.Second
)

// weight is what a queued stripe survives.
type weight struct {
	epoch    ashlar.Epoch // of the map that survives is computed for; 0: not computed
	survives health.Survival
	// misses counts the lookups in a row that found no row. Its upload may still be committed, so
	// it is looked up again at next.
	misses int
	next   time.Time
}

func (w *weight) atRisk() bool { return w.epoch != 0 && w.survives.Disks <= 0 }

// risk says whether an object is known to refer to a stripe at risk.
type risk struct {
	confirmed bool
	at        time.Time
}

// weighLocked returns what the worst queued stripe survives, nil if there is none.
func (q *Queue) weighLocked() (worst *health.Survival) {
	if len(q.mu.stripes)+len(q.mu.handedOff.samples) == 0 {
		q.mu.risk = risk{}
		return nil
	}
	m := q.cfg.Maps()
	if !m.Formed() {
		return nil
	}
	worst = q.weighSamplesLocked(m)
	type class struct {
		group     ashlar.GroupID
		code      ashlar.Code
		missing   [ashlar.PiecesMax]bool
		handedOff locate.HandedOff
	}
	known := map[class]health.Survival{}
	now, some, due := time.Now(), false, false
	for id, j := range q.mu.stripes {
		w := &j.weight
		if w.epoch != m.Epoch {
			group, _ := m.Group(id)
			c := class{group, j.missed.Code, j.missing, j.set.handedOff}
			if _, ok := known[c]; !ok {
				known[c] = survives(m, id, c.code, c.missing, c.handedOff)
			}
			w.epoch, w.survives = m.Epoch, known[c]
		}
		s := w.survives
		if s.Disks < 0 && !j.tooFew {
			// Its missing pieces may be readable in part, or on a failed disk. Only an attempt can tell.
			if _, ok := j.attemptable(m); ok {
				s = health.Survival{}
			}
		}
		if _, unreadable := q.mu.unreadable[id]; w.atRisk() && q.cfg.Refers != nil && !unreadable {
			some = true
			due = due || !now.Before(w.next)
			if !q.mu.risk.confirmed || w.misses > 0 {
				// Until a row confirms the risk, report that one more disk may fail.
				s = health.Survival{Disks: 1, Hosts: max(s.Hosts, 0), Zones: max(s.Zones, 0)}
			}
		}
		if worst == nil {
			worst = new(s)
		}
		*worst = worst.Worst(s)
	}
	if !some {
		q.mu.risk = risk{}
	}
	if due && (!q.mu.risk.confirmed || now.Sub(q.mu.risk.at) >= reconfirmAfter) {
		loop.Wake(q.doubt)
	}
	return worst
}

// survives counts a piece on a handoff disk while its position is online, because only then do attempts verify it.
func survives(m *topology.Map, id ashlar.StripeID, code ashlar.Code, missing [ashlar.PiecesMax]bool, handedOff locate.HandedOff) health.Survival {
	disks := map[int]topology.DiskNum{}
	for i := range code.Pieces() {
		if on, found := handedOff.Disk(i); found && m.Seat(id, i).Live {
			if disk, n := m.DiskByID(on); disk != nil {
				disks[i] = n
			}
		}
	}
	return health.Stripe(m, id, code, missing[:], disks)
}

// confirmRisks looks up stripes at risk in the metadata, until ctx ends.
func (q *Queue) confirmRisks(ctx context.Context) {
	for range loop.Receive(ctx, q.doubt) {
		confirmed := false
		for j := range q.notHandedOff(ctx, q.risky()) {
			if confirmed = q.confirm(ctx, j); confirmed {
				break
			}
		}
		q.mu.Lock()
		q.mu.risk = risk{confirmed, time.Now()}
		q.mu.Unlock()
	}
}

// risky returns the stripes at risk that are due for a lookup.
func (q *Queue) risky() (jobs []job) {
	now := time.Now()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, j := range q.mu.stripes {
		if j.weight.atRisk() && !now.Before(j.weight.next) {
			jobs = append(jobs, *j)
		}
	}
	return jobs
}

// confirm reports whether a row refers to a stripe, or may do so.
func (q *Queue) confirm(ctx context.Context, j job) bool {
	ctx, cancel := context.WithTimeout(ctx, lookupMax)
	defer cancel()
	refers := false
	w := &work{q: q, m: q.cfg.Maps(), job: j, ctx: ctx}
	if owner, known := w.owner(); known {
		_, yes, err := q.cfg.Refers(ctx, j.missed.Stripe, owner)
		refers = yes || err != nil
	}
	refers = refers || ctx.Err() != nil
	q.mu.Lock()
	defer q.mu.Unlock()
	if j := q.mu.stripes[j.missed.Stripe]; j != nil && refers {
		j.weight.misses = 0
	} else if j != nil {
		j.weight.next = time.Now().Add(backoff.Pause(j.weight.misses))
		j.weight.misses++
	}
	return refers
}
