package rebuildtest

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/scrub"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/internal/memorytest"
)

func TestScrubOfSmallPiecesKeepsItsPeriod(t *testing.T) {
	integrationtest.Slow(t, "fills hard disks")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newServer(t, 1, 8*ashlar.MiB) // real segments are longer, and need fewer seeks
		r.fill(2000, coded, 16*ashlar.KiB, false)
		d := r.drives[0]
		d.model.SetUntimed(false)
		var fullDisk time.Duration
		pass := func() {
			s := scrub.New(scrub.Config{Dir: memorytest.Dir(t), AtOnce: true})
			defer s.Close()
			began := time.Now()
			s.Add(scrub.Disk{Log: d.log})
			var status scrub.Status
			for status.Last.IsZero() && time.Since(began) < time.Minute {
				time.Sleep(10 * time.Millisecond)
				status, _ = s.Status(ashlar.DiskID{})
			}
			if used := d.log.Usage().Used; int64(status.Bytes) < used {
				t.Errorf("%d of %d bytes were verified", status.Bytes, used)
			}
			fullDisk = time.Since(began) * time.Duration(20e12/max(status.Bytes, 1))
		}
		pass()
		idle := fullDisk
		r.readDuring(func() {
			time.Sleep(time.Second)
			pass()
		})
		t.Logf("20 TB take %.1f days, and %.1f beside clients", idle.Hours()/24, fullDisk.Hours()/24)
		if max(idle, fullDisk) > scrub.DefaultPeriod {
			t.Error("that is longer than the period")
		}
	})
}
