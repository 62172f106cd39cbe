package daemon

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ashlar/diskmgr"
)

func TestAHangThatEndsInAFailedReadIsNoOutage(t *testing.T) {
	for failedReads, outages := range []uint64{1, 0} {
		synctest.Test(t, func(t *testing.T) {
			d, s := &disks{log: slog.New(slog.DiscardHandler)}, &slot{}
			for range 3 {
				d.followHangLocked(s, diskmgr.Facts{Hung: "a read hangs", FailedReads: 5})
				time.Sleep(time.Second)
			}
			d.followHangLocked(s, diskmgr.Facts{FailedReads: 5 + uint64(failedReads)})
			if got := s.faults.Counts().Outages; got != outages {
				t.Errorf("a hang with %d failed reads counts as %d outages", failedReads, got)
			}
		})
	}
}
