package rollcall

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// listLostPiece lists one piece for a rebuild.
func (s *scene) listLostPiece() {
	s.store(0, 1, time.Hour, 0, 1, 2)
	s.Move(0, 2, 3)
	s.SetState(topology.DiskOut, 2)
	s.compareFills()
}

func TestPiecesThatTheFeederMissesAreListedAgain(t *testing.T) {
	for name, miss := range map[string]func(*scene){
		"the disk is reopened": func(s *scene) {
			s.r.Remove(s.Disks[0].ID)
			s.r.feed(s.t.Context())
			s.r.Add(s.Disks[0].ID, s.Disks[0])
		},
		"the list ends early": func(s *scene) {
			s.r.mu.worklists[0].stripes.Close()
			s.r.feed(s.t.Context())
		},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.listLostPiece()
			miss(s)
			s.wantCompared("without the piece", 0)
			sleep(retryPause)
			s.compareFills()
			s.r.feed(t.Context())
			s.want("in the end", [3]byte{0, 1, 2})
			s.wantCompared("in the end", 1)
		})
	}
}

func TestTrashDoesNotWaitForEver(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.r.cfg.TrashDue = func(context.Context, ashlar.WriteID) time.Time { return time.Now().Add(24 * time.Hour) }
		s.r.cfg.Untried = func() map[ashlar.GroupID]int { return map[ashlar.GroupID]int{0: 1} }
		s.listLostPiece()
		s.r.feed(t.Context())
		s.want("while a live stripe waits")
		sleep(trashWaitMax)
		s.r.feed(t.Context())
		s.want("when that one is stuck", [3]byte{0, 1, 2})
	})
}
