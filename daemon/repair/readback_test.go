package repair

import (
	"context"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

func TestOnlyAnOrdinaryRebuildReadsBackSamples(t *testing.T) {
	const stripes = 20
	for name, c := range map[string]struct {
		rebuild, failing bool
		readBack         int
	}{
		"a repair":                    {false, false, stripes},
		"a rebuild":                   {true, false, 1},
		"a rebuild on a failing disk": {true, true, stripes},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			target := 5
			if c.rebuild {
				target = 6
				s.Move(0, 5, 6)
				s.SetState(topology.DiskOut, 5)
			}
			if c.failing {
				s.SetLastResort(topology.DiskUp, target)
			}
			s.open()
			for n := range byte(stripes) {
				s.x.ID[1] = n
				s.Store(s.x, 0, 1, 2, 3, 4)
				s.q.Add(s.missed(5))
			}
			sleep(gapMin)
			written, readBack := map[byte]bool{}, 0
			for _, call := range s.Calls() {
				n := call.Key.Stripe[1]
				if call.Op == memdisks.Append {
					written[n] = true
				} else if call.Op == memdisks.Read && call.Disk == target && written[n] {
					readBack++
				}
			}
			if len(written) != stripes || readBack != c.readBack {
				t.Errorf("%d pieces were written, and %d read back", len(written), readBack)
			}
		})
	}
}

func TestOnlyLastingTimeoutsMakeAStripeUnreadable(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 0, 1, 2, 3, 4)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Read && call.Disk < 2 {
				time.Sleep(timeoutMin)
				return memdisks.ErrInjected
			}
			return nil
		})
		s.try(5)
		sleep(10 * time.Second)
		if got := s.q.Stats(); got.Failed == 0 || got.Unreadable != 0 {
			t.Errorf("after the first timeouts: %+v", got)
		}
		sleep(2 * time.Minute)
		if got := s.q.Stats(); got.Unreadable != 1 {
			t.Errorf("after two minutes: %+v", got)
		}
	})
}
