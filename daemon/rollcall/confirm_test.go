package rollcall

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
)

// moveIncomplete moves position 2 of each placement group to disk 3, and returns a stripe of each that lacks it.
func (s *scene) moveIncomplete() (stripes []memdisks.Stripe) {
	for group := range byte(4) {
		stripes = append(stripes, s.store(group, 1, time.Hour, 0, 1))
		s.Move(int(group), 2, 3)
	}
	return stripes
}

// storeBatches fills some batches of placement group 0. The first stripes of each batch lack position 2.
func (s *scene) storeBatches(batches, incomplete int) {
	for n := range batches * batchLen {
		id := ashlar.StripeID{0, byte(n >> 8), byte(n), 1}
		x := memdisks.Stripe{ID: id, Code: ashlar.Code{K: 1, M: 2}, Bytes: 64, Written: time.Now().Add(-time.Hour)}
		if n%batchLen < incomplete {
			s.Store(x, 0, 1)
		} else {
			s.Store(x, 0, 1, 2)
		}
	}
}

// delay makes each call of one kind take some time.
func (s *scene) delay(op memdisks.Op, d time.Duration) {
	s.Intercept(func(_ context.Context, call memdisks.Call) error {
		if call.Op == op {
			time.Sleep(d)
		}
		return nil
	})
}

// wantDuration checks the virtual time that a function takes.
func (s *scene) wantDuration(want time.Duration, f func()) {
	s.t.Helper()
	began := time.Now()
	f()
	if took := time.Since(began); took != want {
		s.t.Errorf("it took %v, want %v", took, want)
	}
}

func TestPlacementGroupsShareOnePause(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.moveIncomplete()
		time.AfterFunc(confirmAfter-1, func() {
			s.want("during the pause")
			s.wantCompared("during the pause", 0)
		})
		s.wantDuration(confirmAfter, s.compareFills)
		s.want("afterwards", [3]byte{0, 1, 2}, [3]byte{1, 1, 2}, [3]byte{2, 1, 2}, [3]byte{3, 1, 2})
		s.wantCompared("afterwards", 4)
	})
}

func TestBatchesShareOnePauseUntilTheSuspectsAreTooMany(t *testing.T) {
	for name, c := range map[string]struct {
		move       bool
		incomplete int
		pauses     time.Duration
	}{
		"few in a move":  {true, 1, 1},
		"many in a move": {true, suspectsMax / 2, 2},
		"few in a check": {false, 1, 1},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.storeBatches(3, c.incomplete)
			compare := func() { s.compareAll() }
			if c.move {
				s.Move(0, 2, 3)
				compare = s.compareFills
			}
			s.wantDuration(c.pauses*confirmAfter, compare)
			if len(s.reported) != 3*c.incomplete {
				t.Errorf("%d pieces were reported", len(s.reported))
			}
		})
	}
}

func TestEverySuspectGetsItsWholePause(t *testing.T) {
	const step = confirmAfter / 4
	play(t, "", func(t *testing.T, s *scene) {
		for group, x := range s.moveIncomplete() {
			suspected := time.Duration(group+1) * step
			time.AfterFunc(suspected+confirmAfter-1, func() { s.Store(x, -1, -1, 3) })
		}
		s.delay(memdisks.List, step)
		s.wantDuration(4*step+confirmAfter, s.compareFills)
		s.want("afterwards")
		s.wantCompared("afterwards", 4)
	})
}

func TestALongComparisonReportsBeforeItEnds(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.storeBatches(3, 1)
		s.delay(memdisks.List, time.Minute)
		time.AfterFunc(2*time.Minute+time.Second, func() { s.want("after the second batch", [3]byte{0, 0, 2}) })
		s.compareAll()
	})
}

func TestAFailedConfirmationCountsForItsOwnGroup(t *testing.T) {
	for name, fail := range map[string]func(*scene){
		"a silent disk": func(s *scene) { time.AfterFunc(time.Second, func() { s.FailAll(memdisks.Has, 4) }) },
		"a full queue":  func(s *scene) { s.r.cfg.Missing = func(m stripe.Missed) bool { return m.Stripe[0]>>6 != 2 } },
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.moveIncomplete()
			s.Edit(func(m *topology.Map) { m.Groups[2].Disks[2] = 4 })
			fail(s)
			s.compareFills()
			s.wantCompared("afterwards", 3)
			if s.r.mu.fills[fillKey{Group: 2, Position: 2, Since: s.Map().Groups[2].Fills[0].Since}].compared {
				t.Error("the group that failed counts as compared")
			}
		})
	}
}

func TestSlowDisksDelayTheConfirmationOfAllGroupsOnce(t *testing.T) {
	for name, op := range map[string]memdisks.Op{"queries": memdisks.Has, "owners": memdisks.Describe} {
		play(t, name, func(t *testing.T, s *scene) {
			s.moveIncomplete()
			time.AfterFunc(time.Second, func() { s.delay(op, describeFor) })
			s.wantDuration(confirmAfter+describeFor, s.compareFills)
			s.wantCompared("afterwards", 4)
		})
	}
}

func TestAComparisonThatIsStoppedInThePauseProvesNothing(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.moveIncomplete()
		ctx, stop := context.WithTimeout(t.Context(), confirmAfter-1)
		defer stop()
		s.r.compareFills(ctx, s.Map(), time.Now())
		s.wantCompared("afterwards", 0)
	})
}

// One position of the group is rebuilt, and the other is moved and has a suspect.
func TestARebuildKeepsItsBacklogWhileItsGroupHasSuspects(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1)
		s.store(0, 2, time.Hour, 0)
		s.Move(0, 1, 4)
		s.Move(0, 2, 3)
		s.SetState(topology.DiskOut, 2)
		s.compareFills()
		s.want("after the comparison", [3]byte{0, 2, 1}, [3]byte{0, 2, 2})
		s.wantCompared("after the comparison", 0)
		s.r.feed(t.Context())
		s.want("from the backlog", [3]byte{0, 1, 2})
		s.wantCompared("afterwards", 2)
	})
}
