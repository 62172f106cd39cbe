package repair

import (
	"testing"

	"ashlar"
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
