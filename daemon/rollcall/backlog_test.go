package rollcall

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
)

// lose stores stripes on disks 0 and 1, whose third copy was on a disk that is gone.
func (r *fillRig) lose(stripes int) (ids []ashlar.StripeID) {
	for n := range stripes {
		ids = append(ids, r.store(uint64(n), time.Hour-time.Duration(n), 0, 1, -1))
	}
	r.move(2, 3)
	r.edit(func(m *topology.Map) { m.Disks[2].State, m.Disks[2].Since = topology.DiskOut, r.now })
	return ids
}

func TestBacklogIsCountedAndQueuedInDiskOrder(t *testing.T) {
	r := newFillRig(t)
	want := r.lose(window + 100)
	roll, untried := r.rolls[0], 0
	var queued []ashlar.StripeID
	roll.cfg.Untried = func() map[ashlar.GroupID]int { return map[ashlar.GroupID]int{0: untried} }
	roll.cfg.Missing = func(m stripe.Missed) bool {
		queued, untried = append(queued, m.Stripe), untried+1
		return true
	}
	roll.compareFills(t.Context(), r.m.Load(), r.now)
	for len(queued) < len(want) {
		if left := int(roll.Backlog()); left != len(want)-len(queued) || r.compared(0) != 0 {
			t.Fatalf("%d of %d are queued: the backlog is %d, and %d positions are reported", len(queued), len(want), left, r.compared(0))
		}
		untried = 0
		r.drain(0)
		if untried == 0 || untried > window {
			t.Fatalf("%d stripes were queued at once", untried)
		}
	}
	if !slices.Equal(queued, want) || roll.Backlog() != 0 || r.compared(0) != 1 {
		t.Errorf("in disk order: %v; backlog %d; %d positions are reported", slices.Equal(queued, want), roll.Backlog(), r.compared(0))
	}
}

func TestBacklogOutlastsAFullQueueAndASilentTarget(t *testing.T) {
	r := newFillRig(t)
	ids := r.lose(10)
	roll := r.rolls[0]
	roll.compareFills(t.Context(), r.m.Load(), r.now)
	missing := roll.cfg.Missing
	roll.cfg.Missing = func(stripe.Missed) bool { return false }
	for _, silent := range []bool{true, false} {
		r.away[3].Store(silent)
		r.drain(0)
		if roll.Backlog() != uint64(len(ids)) || r.compared(0) != 0 {
			t.Fatalf("silent %v: backlog %d, %d positions are reported", silent, roll.Backlog(), r.compared(0))
		}
		r.now = r.now.Add(retryPause)
	}
	roll.cfg.Missing = missing
	r.drain(0)
	if len(r.take()) != len(ids) {
		t.Error("pieces were dropped")
	}
}

func TestSurvivorsShareARebuild(t *testing.T) {
	r := newFillRig(t)
	ids := r.lose(100)
	for n := range uint64(10) { // whichever share they are in, only one host can find them
		ids = append(ids, r.store(1000+n, time.Hour, 0, -1, -1))
	}
	for host := range 2 {
		r.rolls[host].cfg.SharesRebuilds = true
		r.rolls[host].compareFills(t.Context(), r.m.Load(), r.now)
		if n := r.rolls[host].Backlog(); n < 30 || n > 80 {
			t.Errorf("host %d has %d pieces to rebuild", host, n)
		}
		r.drain(host)
	}
	found := map[ashlar.StripeID]int{}
	for id, hosts := range r.take() {
		if id.Index == 2 {
			found[id.Stripe] = hosts
		}
	}
	for i, id := range ids {
		if found[id] == 0 || found[id] > 1 && i < 100 {
			t.Errorf("stripe %d was queued %d times", i, found[id])
		}
	}
}

func TestOtherPassesLeaveARebuildAlone(t *testing.T) {
	r := newFillRig(t)
	r.lose(5)
	later := r.store(99, -time.Minute, 0, 1, -1)
	r.rolls[0].newComparison(scope{m: r.m.Load(), settled: r.now.Add(time.Hour)}).compareIndexes(t.Context(), time.Time{}, func(int) {})
	found := r.take()
	for id := range found {
		if id.Stripe != later {
			t.Errorf("%v was queued beside the rebuild", id)
		}
	}
	if len(found) == 0 {
		t.Error("a stripe written after the loss was not found")
	}
}
