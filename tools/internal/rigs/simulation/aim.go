package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/s3gw/store/row"
)

// A fault at a random time rarely falls between two steps of a commit. So an event can be aimed:
// a call is held at a moment that matters, the event happens, and the call then continues or
// loses its response.

// Moment is a point in a call at which it can be held.
type Moment string

const (
	pieceStored  Moment = "a piece is stored"
	pieceCopied  Moment = "a piece is copied"
	rowSent      Moment = "a row is about to be committed"
	rowCommitted Moment = "a row is committed"
	// rowSwitched and splitStep are commits too. They differ in what the scenario starts first.
	rowSwitched  Moment = "a rewrite has switched a row"
	splitStep    Moment = "a split has committed a step"
	snapshotSent Moment = "a replica has part of a snapshot"
)

// trapMax is how long an aimed event waits for its moment.
const trapMax = 12 * time.Second

// moments has each moment with the event that leads to it, and how many may pass first.
var moments = map[Moment]struct {
	cause   Kind
	skipMax int
}{
	pieceStored: {"", 4}, pieceCopied: {"drain-disk", 3}, rowSent: {}, rowCommitted: {},
	rowSwitched: {"rewrite", 1}, splitStep: {"split-partition", 12}, snapshotSent: {"move-shard", 0},
}

var (
	// aimedOften are the kinds that matter most while the outcome of a commit is unknown.
	aimedOften = []Kind{"state-full", "recover-shard", "disks-full"}
	aimable    = []Kind{"disk-dies", "disk-offline", "host-dies", "host-offline", "host-hangs", "host-restarts", "state-lost", "zone-offline", "partition", "leader-lost", "backup"}
)

// aim returns the event, possibly aimed at a moment and preceded by what leads to that.
func aim(r *rand.Rand, e Event) []Event {
	switch {
	case slices.Contains(aimedOften, e.Kind) && r.IntN(4) > 0:
		e.At = oneOf(r, rowCommitted, rowCommitted, rowSwitched, rowSwitched, rowSent, splitStep)
	case slices.Contains(aimable, e.Kind) && r.IntN(4) == 0:
		e.At = oneOf(r, pieceStored, pieceCopied, pieceCopied, rowSent, rowCommitted, rowCommitted, rowSwitched, splitStep, snapshotSent)
	}
	if kind := moments[e.At].cause; kind != "" {
		return []Event{{Kind: kind, After: e.After, For: time.Second, Count: 1, Pick: r.Uint64()}, e}
	}
	return []Event{e}
}

// momentsOf returns the moments before and after a commit.
func momentsOf(txn *meta.Txn) (before, after []Moment) {
	if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindObject }) {
		return []Moment{rowSent}, []Moment{rowCommitted, rowSwitched, splitStep}
	}
	if slices.ContainsFunc(txn.Puts, func(p meta.Put) bool { return p.Key[0] == row.KindAudit }) {
		return []Moment{rowSent}, []Moment{rowCommitted}
	}
	return nil, []Moment{splitStep}
}

// trap holds a call. world.mu guards it.
type trap struct {
	moment Moment
	skip   int
	// lose: the call fails in the end, although the host may have carried it out.
	lose bool
	// at is nil until a call is held. Repetitions of a held transaction are held too.
	at  *host
	txn ashlar.RequestID
}

// reach returns the outcome of a call, after holding it if the trap is set for one of the moments.
func (c *conn) reach(ctx context.Context, outcome error, txn *meta.Txn, at ...Moment) error {
	w := c.w
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.trap
	switch {
	case t == nil || outcome != nil || c.from.at.name == operatorName:
		return outcome
	case t.at != nil:
		if txn == nil || txn.ID != t.txn {
			return nil
		}
	case !slices.Contains(at, t.moment):
		return nil
	case t.skip > 0:
		t.skip--
		return nil
	default:
		t.at = c.to
		if txn != nil {
			t.txn = txn.ID
		}
	}
	if !w.await(ctx, callMax, func() bool { return w.trap != t }) {
		return errTimeout
	}
	if t.lose {
		return errNoConnection
	}
	return nil
}

// trapped returns the host at which a call is held, or nil.
func (w *world) trapped() *host {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.trap == nil {
		return nil
	}
	return w.trap.at
}

func (w *world) disarm() { w.change(func() { w.trap = nil }) }

// applyAt makes an event happen at its moment, or without it if that does not come.
func (w *world) applyAt(r *rand.Rand, e Event) {
	m := moments[e.At]
	w.change(func() { w.trap = &trap{moment: e.At, skip: r.IntN(m.skipMax + 1), lose: r.IntN(4) > 0} })
	w.hurry(eventPace)
	if m.cause == "" {
		w.requests(r, 4, 0)
	}
	w.passUntil(trapMax, func() bool { return w.trapped() != nil })
	if h := w.trapped(); h != nil {
		w.note("%s at %s", e.At, h.name)
		w.change(func() { w.count("held when "+string(e.At), nil) })
	} else {
		w.disarm()
	}
	if !w.over() {
		w.apply(e)
	}
	w.disarm()
	w.requests(r, e.Requests, oneOf(r, time.Second, 2*eventPace))
}

// lostReplies makes hosts lose a third of their responses, after they have done what was asked.
func (w *world) lostReplies(c choice) string {
	span := time.Second + c.For%(20*time.Second)
	w.requests(c.Rand, 6, min(span, eventPace))
	return temporary(w, span, oneOf(c.Rand, w.chooseHosts(c), w.existingHosts()), func(h *host, by int) { w.change(func() { h.flaky += by }) })
}
