package repair

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/stall"
	"ashlar/placement/topology"
)

func TestADroppedPieceAsksForADataCheckOnceThereIsRoom(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 0, 1, 2, 3, 4, 5)
		s.open()
		for i := range 3 {
			s.q.Add(s.owned(i))
		}
		pretend := func(pieces int) {
			s.q.mu.Lock()
			defer s.q.mu.Unlock()
			s.q.mu.pieces = pieces
		}
		finish := func(i, left int, want ashlar.Epoch) {
			t.Helper()
			pretend(left + 1)
			s.q.forget(s.owned(i).PieceID)
			if got := s.q.Stats().CheckEpoch; got != want {
				t.Errorf("the check is to begin with epoch %d, want %d", got, want)
			}
		}
		pretend(QueueMax)
		s.q.Take(s.owned(5)) // its caller tries again
		finish(0, QueueMax/2, 0)
		pretend(QueueMax)
		s.q.Add(s.owned(5))
		finish(1, QueueMax/2+1, 0)
		finish(2, QueueMax/2, s.cfg.Maps().Epoch+1)
	})
}

func TestAFullQueueHasStalledIfACheckWaitsAndNoPieceLeaves(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.SetState(topology.DiskFailed, 0, 1, 2, 3, 4, 5)
		s.open()
		s.q.Add(s.owned(0))
		s.q.mu.Lock()
		s.q.mu.pieces = QueueMax
		s.q.mu.Unlock()
		want := func(when string, after time.Duration, want bool) {
			t.Helper()
			time.Sleep(after)
			if s.q.Stalled() != want {
				t.Errorf("%s: stalled is %t", when, !want)
			}
		}
		s.q.Add(s.owned(1))
		want("no check waits", stall.Limit, false)
		s.q.Take(s.owned(1))
		want("the piece would only wait for its disk", stall.Limit, false)
		s.SetState(topology.DiskUp, 1)
		s.q.Take(s.owned(1))
		want("a short wait", stall.Limit/2, false)
		s.q.Take(s.owned(1))
		want("a long wait", stall.Limit/2, true)
		s.q.forget(s.owned(0).PieceID)
		want("a piece has left", stall.Limit, false)
	})
}
