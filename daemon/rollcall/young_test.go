package rollcall

import (
	"testing"
	"time"

	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestOnlyAWriteInFlightDelaysARebuild(t *testing.T) {
	for name, second := range map[string]int{"ended": 1, "in flight": -1} {
		play(t, name, func(t *testing.T, s *scene) {
			s.run()
			s.store(0, 1, 0, 0, second, 2)
			s.Move(0, 2, 3)
			s.SetState(topology.DiskOut, 2)
			if second < 0 {
				sleep(DefaultSettle / 2)
				s.want("while a piece is in flight")
				s.wantCompared("while a piece is in flight", 0)
				s.store(0, 1, DefaultSettle/2, -1, 1, -1)
				sleep(retryPause)
			}
			sleep(pollEvery)
			s.want("after the write", [3]byte{0, 1, 2})
			s.wantCompared("after the write", 1)
		})
	}
}

// Other hosts delegate the stripe to this one once it has settled.
func TestAPieceThatACheckHasOvertakenIsCompared(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.run()
		x := s.store(0, 1, 0, -1, 1, -1)
		s.SetState(topology.DiskFailed, 5)
		sleep(5 * time.Second)
		if owed := s.r.Stats().Owed; owed != 0 {
			t.Fatalf("%d checks are pending", owed)
		}
		s.Store(x, 0)
		s.r.Stored(&wire.Piece{PieceID: wire.PieceID{Stripe: x.ID}, Disk: s.Disks[0].ID, Code: x.Code, StripeBytes: x.Bytes, Written: x.Written})
		sleep(DefaultSettle / 2)
		s.want("while it is young")
		sleep(DefaultSettle / 2)
		s.want("once it has settled", [3]byte{0, 1, 2})
	})
}
