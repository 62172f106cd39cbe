package census

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
	"ashlar/internal/ctxleak"
	"ashlar/placement/health"
)

func TestACheckLeavesNoContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, parent, id := newObjects(t), ctxleak.New(), ashlar.ID{1}
		check := newTally(id)
		o.hosts[1].(member).check(parent, o.m, id, nil, check)
		if parent.Left() > 0 || !check.count().RowsChecked {
			t.Errorf("%d are left after %+v", parent.Left(), check.count())
		}
	})
}

// The time of kept ranges does not count for the pause before the next check.
func TestOnlyAnAutomaticCheckKeepsTheWorkOfAnIncompleteRun(t *testing.T) {
	for _, led := range []*health.CheckRequest{{}, nil} {
		synctest.Test(t, func(t *testing.T) {
			_, hosts := newRestarting(t, 100)
			time.AfterFunc(5*time.Second, func() { hosts[1].cutOff.Store(true) }) // the first range is done by then
			check, err := hosts[0].running.Load().begin(wire.CountRequest{ID: ashlar.NewID()}, nil, led)
			if err != nil {
				t.Fatal(err)
			}
			<-check.done
			if (check.kept > 0) != (led != nil) {
				t.Errorf("automatic %t: %v are kept", led != nil, check.kept)
			}
		})
	}
}

func TestAFailedCallIsNoReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newObjects(t)
		o.hosts[3] = &scripted{errs: []error{errStopped}}
		o.publish()
		if r, err := o.hosts[1].(member).await(t.Context(), 3, request{}, func(reply) bool { return true }); err != nil || !r.More {
			t.Errorf("%+v, %v", r, err)
		}
	})
}

func TestTheOrphanSearchIsCalledOnlyWithStripes(t *testing.T) {
	s := newShare(Config{Orphans: func(_ context.Context, all []rollcall.Held) { t.Errorf("it is given %v", all) }})
	s.sweeps = true
	s.orphans(t.Context(), map[ashlar.StripeID]*found{{}: withRow(1, justReadable)})
}

func TestEmptyListsOfACountAreNotNull(t *testing.T) {
	if text, err := json.Marshal(newTally(ashlar.ID{}).count()); err != nil || strings.Contains(string(text), "null") {
		t.Errorf("%s, %v", text, err)
	}
}
