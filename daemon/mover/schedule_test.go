package mover

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
	"ashlar/segment"
)

func TestADisplacedPieceIsMovedWithoutDelay(t *testing.T) {
	for name, arrive := range map[string]func(*scene, memdisks.Stripe){
		"it is stored": (*scene).receive,
		"its disk is added": func(s *scene, x memdisks.Stripe) {
			s.Store(x, 1)
			s.v.Add(s.Disks[1].ID, s.Disks[1])
		},
		"the data check lists it": func(s *scene, x memdisks.Stripe) {
			s.Store(x, 0)
			s.v.Seen(s.Disks[0].ID, segment.Info{Key: x.Key(0), Code: code})
		},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.run()
			s.Intercept(func(ctx context.Context, call memdisks.Call) error {
				if call.Op == memdisks.Read && ashlar.IOClassOf(ctx) != ashlar.IORepair {
					t.Errorf("%v competes with clients", call)
				}
				return nil
			})
			for n := range byte(topology.MoveWorkers + 1) {
				arrive(s, stripeOf(1, n))
				synctest.Wait()
				s.want("at once", stripeOf(1, n), 3)
			}
		})
	}
}

func TestNothingIsVisitedWithoutACause(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x, disk := stripeOf(0, 1), s.Disks[0].ID
		beyondItsCode := segment.Record{Key: stripeOf(1, 1).Key(2), Code: ashlar.Code{K: 1, M: 1}}
		s.Store(x, 0, 1, 2)
		s.Disks[0].Put(beyondItsCode)
		s.run()
		s.receive(stripeOf(0, 2))
		s.v.Seen(disk, segment.Info{Key: x.Key(0), Code: code})
		s.v.Seen(disk, segment.Info{Key: beyondItsCode.Key, Code: beyondItsCode.Code})
		s.Edit(func(*topology.Map) {})
		s.Move(1, 0, 2)
		sleep(time.Minute)
		if len(s.Calls(memdisks.List)) != 1 {
			t.Errorf("the disk is listed after its first scan: %v", s.Calls())
		}
		s.receive(stripeOf(1, 2))
		sleep(time.Minute)
		if !slices.Equal(s.Holders(beyondItsCode.Key), []int{0}) {
			t.Errorf("a record that is no piece of its code is on %v", s.Holders(beyondItsCode.Key))
		}
	})
}

func TestFailedVisitsBackOffUntilSomethingChanges(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x := stripeOf(1, 1)
		s.Store(x, 0)
		s.FailAll(memdisks.Append, 3)
		s.run()
		wantTries := func(when string, pause time.Duration, want int) {
			t.Helper()
			sleep(pause)
			if len(s.Calls(memdisks.Append)) != want {
				t.Errorf("%s: %d tries, want %d", when, len(s.Calls(memdisks.Append)), want)
			}
		}
		for n := range 4 {
			s.v.Seen(s.Disks[0].ID, segment.Info{Key: x.Key(0), Code: code})
			wantTries("before the end of a pause", backoff.Pause(n)-1, n+1)
			wantTries("after a pause", 1, n+2)
		}
		s.Edit(func(*topology.Map) {})
		wantTries("with a new map", pollMap, 6)
		s.Move(1, 1, 2) // disk 0 is no holder of the group, but has failed
		wantTries("with another map", pollMap, 7)
	})
}

func TestRunBoundsItsVisitsAndWaitsForThem(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		for range 3 {
			s.Edit(func(m *topology.Map) { m.Double(m.Epoch) })
		}
		for n := range byte(8) { // one in each half of a half of a half of group 1
			s.Store(stripeOf(1, n<<4), 0)
		}
		resume := make(chan struct{})
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append {
				<-resume
			}
			return nil
		})
		ctx, stop := context.WithCancel(t.Context())
		var ended atomic.Bool
		go func() { s.v.Run(ctx); ended.Store(true) }()
		sleep(time.Second)
		stop()
		synctest.Wait()
		if ended.Load() || len(s.Calls(memdisks.Append)) != topology.MoveWorkers {
			t.Errorf("ended %t during %v", ended.Load(), s.Calls(memdisks.Append))
		}
		close(resume)
		synctest.Wait()
		if !ended.Load() || s.v.Moves().Stalled != "" {
			t.Errorf("ended %t; a stop counts as a failure: %+v", ended.Load(), s.v.Moves())
		}
	})
}

func TestAnUnfinishedScanIsRepeated(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		play(t, "", func(t *testing.T, s *scene) {
			x := stripeOf(1, 1)
			s.Store(stripeOf(0, 1), 0)
			s.Store(x, 0)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			if cancelled {
				stop()
			} else {
				s.Fail(memdisks.Call{Op: memdisks.List})
			}
			s.v.follow(ctx, s.Map())
			s.wantDisplaced("without a complete scan", -1)
			s.step()
			s.want("after the second scan", x, 3)
		})
	}
}

func TestADiskIsEmptyOnlyAfterEveryGroupWasVisited(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(stripeOf(1, 1), 0)
		s.v.follow(t.Context(), s.Map())
		s.wantDisplaced("after the scan", -1)
		s.step()
		s.wantDisplaced("after the visit", 0)
		s.Edit(func(m *topology.Map) { m.Disks[0].Drain = true })
		s.wantDisplaced("before it has followed the drain", -1)
		s.step()
		s.wantDisplaced("while it still has positions", -1)
	})
}

func TestGroupsAreVisitedInTheOrderOfTheIndex(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		for range 4 {
			s.Edit(func(m *topology.Map) { m.Double(m.Epoch) })
		}
		var want, got []segment.Key
		for n := range byte(16) {
			s.Store(stripeOf(1, n<<3), 0)
			want = append(want, stripeOf(1, n<<3).Key(0))
		}
		s.step()
		for _, call := range s.Calls(memdisks.Append) {
			got = append(got, call.Key)
		}
		if !slices.Equal(got, want) {
			t.Errorf("moved %v", got)
		}
	})
}

func TestARemovedDiskIsForgotten(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.v.Add(s.Disks[1].ID, s.Disks[1])
		s.Store(stripeOf(1, 1), 0, 1)
		s.Move(0, 0, 4)
		s.Move(0, 1, 5)
		s.SetState(topology.DiskFailed, 3)
		s.step()
		s.wantFilled("with both disks", 2)
		s.v.Add(s.Disks[0].ID, s.Disks[0]) // it awaits a scan
		s.v.Remove(s.Disks[0].ID)
		s.Intercept(nil)
		s.step()
		if got := s.v.Moves(); len(got.Filled) != 1 || got.Filled[0].Position != 1 || got.Stalled != "" || got.Left != 0 || len(s.Calls()) > 0 {
			t.Errorf("the mover says %+v after %v", got, s.Calls())
		}
		s.wantDisplaced("after its removal", -1)
	})
}

// A coordinator with an older map, or one that needs a handoff disk, may still write to the previous disk.
func TestAPieceThatArrivesReopensItsPosition(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		first, during, after := stripeOf(0, 1), stripeOf(0, 2), stripeOf(0, 3)
		s.Store(first, 0)
		s.Move(0, 0, 4)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Append && call.Key == first.Key(0) {
				s.receive(during)
				if due := s.v.due(time.Now()); len(due) > 0 {
					t.Errorf("%v is visited twice at once", due)
				}
			}
			return nil
		})
		s.step()
		s.wantFilled("after a visit that has missed a piece", 0)
		s.step()
		s.wantFilled("after the next visit", 1)
		s.want("after the next visit", during, 0, 4)
		s.receive(after)
		s.wantFilled("after another piece", 0)
		s.step()
		s.wantFilled("after its visit", 1)

		s.Intercept(nil)
		s.v.Seen(s.Disks[0].ID, segment.Info{Key: first.Key(0), Code: code})
		s.step()
		if len(s.Calls()) > 0 {
			t.Errorf("a piece on its previous disk causes %v", s.Calls())
		}
		s.Edit(func(m *topology.Map) { m.Groups[0].Fills = nil })
		s.step()
		if len(s.Calls(memdisks.Read)) > 0 {
			t.Errorf("verified copies are read again: %v", s.Calls(memdisks.Read))
		}
		s.want("in the end", after, 4)
	})
}

func TestWhatIsKnownOfAGroupIsForgottenWhenGroupsDouble(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.Store(stripeOf(1, 1), 0)
		s.Move(0, 0, 4)
		s.SetState(topology.DiskFailed, 3)
		s.step()
		s.wantFilled("before", 1)
		s.Edit(func(m *topology.Map) { m.Double(m.Epoch) })
		s.v.follow(t.Context(), s.Map())
		if got := s.v.Moves(); got.Stalled != "" || len(got.Filled) > 0 {
			t.Errorf("before any visit the mover says %+v", got)
		}
		s.step()
		s.wantFilled("with both halves", 2)
	})
}

func TestAPositionMovesToADiskThatJoinsInDoubt(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		x, last := stripeOf(0, 1), s.Map().Disks[hosts-1]
		s.Store(x, 0)
		s.Edit(func(m *topology.Map) { m.Disks, m.Groups[1].Disks[2] = m.Disks[:hosts-1], 2 })
		s.step()
		last.Doubt = 1
		s.Edit(func(m *topology.Map) { m.Disks = append(m.Disks, last) })
		s.Move(0, 0, hosts-1)
		s.step()
		s.want("afterwards", x, 0, hosts-1)
	})
}
