package rollcall

import (
	"testing"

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
