package simulation

// What the model forgets because of a recovery's report.

import (
	"slices"
	"strings"
	"time"

	"ashlar/tools/internal/recovery"
)

// loss is what a recovery says may be missing.
type loss struct {
	// since is the time after which changes may be; zero if any may.
	since time.Time
	// deep: the rows may be so old that their pieces have been freed.
	deep bool
	// holes: a shard may get later changes without earlier ones.
	holes bool
	// settings: the bucket or its settings may be among the changes.
	settings bool
}

func (l loss) severe() bool { return l.deep || l.settings }

func (l loss) and(other loss) loss {
	if other.since.Before(l.since) {
		l.since = other.since
	}
	return loss{l.since, l.deep || other.deep, l.holes || other.holes, l.settings || other.settings}
}

// mustLackNothing demands more than a report promises: missing disks alone excuse no loss within the tolerance,
// nor does the feature level.
func mustLackNothing(sh recovery.Shard) bool {
	return sh.Exact || (sh.Doubt == recovery.FewCopiesDoubt || sh.Doubt == recovery.BypassDoubt) && !sh.Damaged
}

// reportedLoss takes the evidence from before the recovery.
func (w *world) reportedLoss(f *recovery.Findings, e *evidence) loss {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watchLocked(strings.Join(f.Losses, "; "))
	l := loss{since: time.Now()}
	for _, sh := range f.Shards {
		relocated := w.setbacks.relocated.After(sh.Until)
		// The proof follows the newest history, and the recovery may use another.
		holes := sh.Damaged && (!e.prove(sh.Shard).whole || slices.Contains(e.forked, sh.Shard))
		switch {
		case mustLackNothing(sh):
			w.noteLocked("shard %d lacks nothing", sh.Shard)
		case sh.Until.IsZero(), sh.Damaged && relocated: // the report says that a split can lose older rows
			w.noteLocked("shard %d (%s) may lack anything, with holes: %t", sh.Shard, sh.Source, holes)
			l = l.and(loss{deep: true, holes: holes})
		case sh.Damaged || !sh.Until.After(w.model.committed[sh.Shard]):
			w.noteLocked("shard %d (%s) is complete up to %v, damaged: %t", sh.Shard, sh.Source, sh.Until.Sub(w.began), sh.Damaged)
			l = l.and(loss{since: sh.Until.Add(-1), deep: sh.Damaged, holes: holes}) // a later change can have the same virtual time
		}
	}
	l.settings = l.since.Before(w.configured)
	return l
}

// forgetLoss is called as mayForget is.
func (w *world) forgetLoss(l loss) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.deep || w.journalWasFull {
		w.allowDangling()
	}
	if l.holes {
		w.noteHoles(l.since)
	}
	w.mayForget(l.since)
}
