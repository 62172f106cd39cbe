package rollcall

import (
	"context"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
)

func TestOnlyPositionsWithoutAMoverAreReportedAsFilled(t *testing.T) {
	for name, c := range map[string]struct {
		position uint8 // disk 0 is local
		previous topology.Disk
		filled   int
	}{
		"a move":                 {2, topology.Disk{}, 0},
		"a rebuild":              {2, topology.Disk{State: topology.DiskOut}, 1},
		"a disk in doubt":        {2, topology.Disk{Doubt: 1}, 1},
		"a local disk in doubt":  {0, topology.Disk{Doubt: 1}, 0},
		"a local disk is failed": {0, topology.Disk{State: topology.DiskFailed}, 1},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.Move(1, c.position, 3)
			s.Edit(func(m *topology.Map) {
				m.Disks[c.position].State, m.Disks[c.position].Doubt = c.previous.State, c.previous.Doubt
			})
			s.compareFills()
			s.wantCompared("afterwards", 1)
			if len(s.r.Filled(noneWaits)) != c.filled {
				t.Errorf("filled: %v", s.r.Filled(noneWaits))
			}
			s.r.cfg.Maps = func() *topology.Map { return nil }
			if compared, _ := s.r.Compared(noneWaits); compared != nil || s.r.Filled(noneWaits) != nil {
				t.Error("positions are reported without a map")
			}
		})
	}
}

func TestAComparisonHoldsOnlyWhileItsGroupIsUnchanged(t *testing.T) {
	edit := func(change func(*topology.Map)) func(*scene) { return func(s *scene) { s.Edit(change) } }
	for name, c := range map[string]struct {
		change       func(*scene)
		holds, again int
	}{
		"another group moves":       {func(s *scene) { s.Move(0, 1, 4) }, 1, 2},
		"a disk is in doubt":        {edit(func(m *topology.Map) { m.Disks[1].Doubt = m.Epoch }), 0, 1},
		"the previous disk fails":   {func(s *scene) { s.SetState(topology.DiskFailed, 2) }, 0, 1},
		"the new disk fails":        {func(s *scene) { s.SetState(topology.DiskFailed, 3) }, 0, 0},
		"a local disk is added":     {func(s *scene) { s.r.Add(s.Disks[1].ID, s.Disks[1]) }, 0, 1},
		"the local disk is removed": {func(s *scene) { s.r.Remove(s.Disks[0].ID) }, 0, 0},
		"the fill begins again":     {edit(func(m *topology.Map) { m.Groups[2].Fills[0].Since = m.Epoch }), 0, 1},
		"the group gets wider": {edit(func(m *topology.Map) {
			m.Groups[2].Disks = append(m.Groups[2].Disks, 5)
			m.Disks[5].State = topology.DiskOut
		}), 0, 1},
		"an older map is restored": {edit(func(m *topology.Map) { m.Groups, m.Settings.GroupBits = m.Groups[:2], 1 }), 0, 0},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.Move(2, 2, 3)
			s.compareFills()
			c.change(s)
			s.wantCompared("after the change", c.holds)
			s.compareFills()
			s.wantCompared("after the next comparison", c.again)
		})
	}
}

func TestAComparisonThatMissedSomethingIsRepeated(t *testing.T) {
	for name, fail := range map[string]func(*scene){
		"the local index":   func(s *scene) { s.FailAll(memdisks.List, 0) },
		"the new disk":      func(s *scene) { s.FailAll(memdisks.Has, 3) },
		"the previous disk": func(s *scene) { s.FailAll(memdisks.Has, 2) },
		"the repair queue":  func(s *scene) { s.r.cfg.Missing = func(stripe.Missed) bool { return false } },
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.store(0, 1, time.Hour, 0, 1)
			s.Move(0, 2, 3)
			missing := s.r.cfg.Missing
			fail(s)
			s.compareFills()
			s.Intercept(nil)
			s.r.cfg.Missing = missing
			time.Sleep(retryPause - 1)
			s.compareFills()
			s.wantCompared("before the pause has ended", 0)
			time.Sleep(time.Nanosecond)
			s.compareFills()
			s.wantCompared("after the pause", 1)
			s.want("after the pause", [3]byte{0, 1, 2})
			time.Sleep(retryPause)
			s.compareFills()
			s.want("after it is complete")
		})
	}
}

func TestAComparisonThatIsStoppedProvesNothing(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.r.Add(s.Disks[1].ID, s.Disks[1]) // a second local disk, which must not be listed any more
		s.store(0, 1, time.Hour, 0, 1)
		s.Move(0, 2, 3)
		s.Move(1, 2, 3)
		ctx, stop := context.WithCancel(t.Context())
		s.Intercept(func(context.Context, memdisks.Call) error { stop(); return nil })
		s.r.compareFills(ctx, s.Map(), time.Now())
		s.wantCompared("afterwards", 0)
		if len(s.Calls()) != 1 {
			t.Errorf("calls after the end: %v", s.Calls()[1:])
		}
	})
}

// Each group lacks a piece, and reading its index takes retryPause.
func TestRebuildsComeFirstAndMovesYield(t *testing.T) {
	prepare := func(s *scene, rebuilds ...byte) {
		s.delay(memdisks.List, retryPause)
		s.moveIncomplete()
		s.Edit(func(m *topology.Map) {
			m.Disks[4].Doubt = m.Epoch
			for _, g := range rebuilds {
				m.Groups[g].Fills[0].From = 4
			}
		})
	}
	play(t, "moves", func(t *testing.T, s *scene) {
		prepare(s)
		s.compareFills()
		s.want("in one call", [3]byte{0, 1, 2}, [3]byte{1, 1, 2})
	})
	play(t, "rebuilds", func(t *testing.T, s *scene) {
		prepare(s, 1, 2, 3)
		s.compareFills()
		s.want("in one call", [3]byte{1, 1, 2}, [3]byte{2, 1, 2}, [3]byte{3, 1, 2})
	})
	play(t, "a new map", func(t *testing.T, s *scene) {
		prepare(s, 1, 2, 3)
		time.AfterFunc(time.Second, func() { s.Edit(func(*topology.Map) {}) })
		s.compareFills()
		s.want("in one call", [3]byte{1, 1, 2})
	})
	play(t, "a group that has failed goes last", func(t *testing.T, s *scene) {
		prepare(s)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call == (memdisks.Call{Op: memdisks.List}) {
				return memdisks.ErrInjected
			}
			if call.Op == memdisks.List {
				time.Sleep(retryPause)
			}
			return nil
		})
		s.compareFills()
		s.want("in the first call", [3]byte{1, 1, 2}, [3]byte{2, 1, 2})
		s.compareFills()
		s.want("in the second call", [3]byte{3, 1, 2}, [3]byte{0, 1, 2})
	})
}

func TestOnlyThePositionsThatAreFilledAreAsked(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, -1, 2)
		s.store(0, 2, time.Hour, 0)
		s.Move(0, 2, 3)
		s.compareFills()
		s.want("afterwards", [3]byte{0, 2, 2})
	})
}
