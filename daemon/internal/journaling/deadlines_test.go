package journaling

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta/journal"
	"ashlar/daemon/wire"
	"ashlar/internal/ctxleak"
)

// A session lasts for months, so its calls must not wait for its end to release their timers.
func TestTheCallsOfASessionLeaveNoTimers(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		contexts := map[string]context.Context{}
		names := []string{"commit head", "write witness", "delete witness"}
		for _, name := range names {
			r.inject(name, func(ctx context.Context, _ call) error {
				r.locked(func() { contexts[name] = ctx })
				return ctx.Err()
			})
		}
		r.restart()
		for _, replicas := range []int{1, 3} {
			r.setReplicas(replicas)
			r.put("a", "1")
		}
		r.locked(func() {
			for _, name := range names {
				if ctx := contexts[name]; ctx == nil || ctx.Err() == nil {
					r.Errorf("%s: %v", name, ctx)
				}
			}
		})
	})
}

func TestLooksAtTheDisksLeaveNoTimers(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		parent, m, checkpoint := ctxleak.New(), r.current(), r.head().Checkpoint
		if holders := r.w.holders(parent, checkpoint); len(holders) == 0 || parent.Left() > 0 {
			r.Errorf("%d timers are left after the search for %v", parent.Left(), holders)
		}
		stripe := r.plant(journal.Stream{Session: 7}.Key(), 0, 1)
		copied := holder{PieceID: wire.PieceID{Stripe: stripe.ID}, At: m.Seat(stripe.ID, 0)}
		c := &comparison{w: r.w, m: m, responds: map[ashlar.DiskID]bool{copied.At.Disk: true}}
		if _, ok := c.read(parent, copied); !ok || parent.Left() > 0 {
			r.Errorf("%d timers are left after a read; it has succeeded: %t", parent.Left(), ok)
		}
		r.w.newCheck().repair(parent, m, copied.At, copied.PieceID, []uint8{1})
		if parent.Left() > 0 {
			r.Errorf("%d timers are left after a report to repair", parent.Left())
		}
	})
}

func TestACheckThatIsCancelledEndsWithItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		ctx, stop := context.WithCancel(t.Context())
		stop()
		stripes, taken := slices.Repeat([]ashlar.Stripe{c.plant(journal.Stream{Session: 7}.Key(), 0, 1)}, 2*verifyMax), 0
		New(c.config()).newCheck().look(ctx, func(yield func(ashlar.Stripe) bool) {
			for taken < len(stripes) && yield(stripes[taken]) {
				taken++
			}
		})
		if taken > verifyMax {
			t.Errorf("%d stripes are looked at", taken)
		}
	})
}

func TestAClaimThatCannotBeReadBackNamesItsCause(t *testing.T) {
	withJournal(t, 1, 3, func(r *rig) {
		r.fail("get claim", errFault)
		r.restart()
		sleep(time.Minute)
		if got := r.status(); !strings.Contains(got.Error, errFault.Error()) {
			r.Errorf("status %+v", got)
		}
	})
}

func TestAJournalThatCannotBeginIsBehind(t *testing.T) {
	for _, call := range []string{"commit claim", "get claim"} {
		withRig(t, 1, 3, func(r *rig) {
			r.fail(call, errFault)
			r.start()
			sleep(time.Minute)
			if got := r.status(); got.Lag < 50*sec || !strings.Contains(got.Error, errFault.Error()) {
				r.Errorf("%s fails: status %+v", call, got)
			}
		})
	}
}
