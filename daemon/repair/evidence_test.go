package repair

import (
	"context"
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

// Tests of what an attempt concludes from little evidence.

// The journal deletes its stripes at any age, also while a disk is offline.
func TestAYoungJournalStripeCountsAsDeletedOnceItsParityIsGone(t *testing.T) {
	for _, c := range []struct {
		disks, offline []int
		queued         uint64
	}{{[]int{0, 1, -1, -1, 4, 5}, []int{5}, 0}, {[]int{0, 1, 2, -1, 4, 5}, []int{4, 5}, 1}} {
		play(t, fmt.Sprint(c.disks), func(t *testing.T, s *scene) {
			s.cfg.Refers = rows(false, nil)
			s.x.ID = ashlar.NewStripeID(ashlar.JournalBucket(), "k", 0, 0, ashlar.JournalWrite)
			s.Store(s.x, c.disks...)
			s.SetState(topology.DiskFailed, c.offline...)
			s.try(3)
			if s.q.Stats().Queued != c.queued {
				t.Errorf("%+v", s.q.Stats())
			}
		})
	}
}

func TestAStripeIsUnreadableAlsoIfNoSourceSendsItsHeader(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers, s.x.Written = rows(true, nil), time.Time{}
		s.Store(s.x, 0, 1, 2, -1, 4, 5)
		s.SetState(topology.DiskFailed, 4, 5)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Op == memdisks.Describe {
				return memdisks.ErrInjected
			}
			return nil
		})
		s.open()
		s.q.Add(s.owned(3))
		sleep(gapMin)
		s.want("afterwards", unreadable)
	})
}

func TestAPieceThatItsHandoffDiskHasLostIsRebuilt(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.cfg.Refers = rows(true, nil)
		s.Store(s.x, 6, 6, 6, 3, 4, 5)
		s.try(0, 1, 2)
		s.Store(s.x, -1, 1, 2)
		s.Disks[6].Lose(s.x.Key(0))
		sleep(pauseMax)
		s.wantPiece(0)
	})
}
