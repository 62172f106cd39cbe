package rollcall

import (
	"context"
	"strings"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/internal/stall"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
	"ashlar/segment"
)

func TestOnlyRepeatedFailuresAreReported(t *testing.T) {
	play(t, "silent disks", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1, 2)
		s.FailAll(memdisks.Has, 1)
		for range stall.FailuresMin {
			if why := s.r.Failure(); why != "" {
				t.Fatalf("too early: %s", why)
			}
			sleep(stall.Limit / 2)
			s.checkEvents()
		}
		if why := s.r.Failure(); !strings.Contains(why, "no response from disk") {
			t.Errorf("the failure is %q", why)
		}
		s.Intercept(nil)
		s.checkEvents()
		if why := s.r.Failure(); why != "" {
			t.Errorf("after a complete comparison: %s", why)
		}
	})
}

func TestARollingRestartIsNoFailure(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0, 1, 2)
		s.Intercept(func(_ context.Context, call memdisks.Call) error {
			if call.Disk != 1 {
				return nil
			}
			s.Edit(func(m *topology.Map) { m.Hosts[1].Boot[0]++ })
			return memdisks.ErrInjected
		})
		for range stall.FailuresMin {
			sleep(stall.Limit)
			s.checkEvents()
		}
		if why := s.r.Failure(); why != "" || s.r.Checked() != 0 {
			t.Errorf("the failure is %q, and epoch %d is checked", why, s.r.Checked())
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
		for range stall.FailuresMin {
			sleep(stall.Limit)
			s.checkEvents()
		}
		if why := s.r.Failure(); why != "" || rejected < stall.FailuresMin {
			t.Errorf("after %d rejected pieces, the failure is %q", rejected, why)
		}
		s.r.Remove(s.Disks[0].ID)
		for range stall.FailuresMin {
			sleep(stall.Limit)
			s.checkEvents()
		}
		if why := s.r.Failure(); !strings.Contains(why, "cannot be listed") {
			t.Errorf("without its disk, the failure is %q", why)
		}
	})
}

// slowLog is an index without end, of which each page takes a while.
type slowLog struct {
	Log
	page time.Duration
}

func (l slowLog) EachFrom(ctx context.Context, _ ashlar.StripeID, fn func(segment.Info) bool) error {
	if err := ashlar.Sleep(ctx, l.page); err != nil {
		return err
	}
	for fn(segment.Info{Written: time.Now()}) {
	}
	return nil
}

func TestACheckThatHangsIsReportedButNotALongOne(t *testing.T) {
	for page, want := range map[time.Duration]bool{time.Minute: false, 24 * time.Hour: true} {
		play(t, page.String(), func(t *testing.T, s *scene) {
			s.r.Add(s.Disks[0].ID, slowLog{s.Disks[0], page})
			go s.r.Run(t.Context())
			sleep(3 * stall.Limit)
			if why := s.r.Failure(); (why != "") != want || s.r.Checked() != 0 {
				t.Errorf("the failure is %q, and epoch %d is checked", why, s.r.Checked())
			}
		})
	}
}
