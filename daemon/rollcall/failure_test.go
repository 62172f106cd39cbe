package rollcall

import (
	"strings"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
)

func TestOnlyRepeatedFailuresAreReported(t *testing.T) {
	play(t, "silent disks", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1, 2)
		s.FailAll(memdisks.Has, 1)
		for range failuresMin {
			if why := s.r.Failure(); why != "" {
				t.Fatalf("too early: %s", why)
			}
			s.checkEvents()
		}
		if why := s.r.Failure(); !strings.Contains(why, "does not respond") {
			t.Errorf("the failure is %q", why)
		}
		s.Intercept(nil)
		s.checkEvents()
		if why := s.r.Failure(); why != "" {
			t.Errorf("after a complete comparison: %s", why)
		}
	})
}

func TestAFullRepairQueueIsNoFailure(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1, -1)
		rejected := 0
		s.r.cfg.Missing = func(stripe.Missed) bool {
			rejected++
			return false
		}
		for range failuresMin {
			s.checkEvents()
		}
		if why := s.r.Failure(); why != "" || rejected < failuresMin {
			t.Errorf("after %d rejected pieces, the failure is %q", rejected, why)
		}
		s.r.Remove(s.Disks[0].ID)
		for range failuresMin {
			s.checkEvents()
		}
		if why := s.r.Failure(); !strings.Contains(why, "cannot be listed") {
			t.Errorf("without its disk, the failure is %q", why)
		}
	})
}
