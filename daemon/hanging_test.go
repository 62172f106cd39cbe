package daemon

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"ashlar/diskmgr/blockdev"
	"ashlar/internal/clocktest"
)

func TestAStartWaitsLongOnlyIfMostDrivesAreSilent(t *testing.T) {
	for silent, wantLong := range map[int]bool{1: false, 2: true} {
		clocktest.WithFakeClock(t, func(t *testing.T) {
			d := testDisks(t, 3)
			d.cfg.Engine = string(blockdev.EnginePread)
			d.machine.Device = func(path string, file blockdev.IO) blockdev.IO {
				if path >= d.cfg.Disks[3-silent] {
					time.Sleep(time.Hour)
				}
				return file
			}
			began := time.Now()
			if err := openDisks(t.Context(), d); err != nil {
				t.Fatal(err)
			}
			if waited := time.Since(began); (waited >= openWait) != wantLong {
				t.Errorf("with %d silent drives, the start took %v", silent, waited)
			}
			for _, s := range d.slots {
				<-s.started
			}
		})
	}
}

func TestAStopDoesNotWaitForADiskThatHangs(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		d := testDisks(t, 2)
		d.cfg.Engine = string(blockdev.EnginePread)
		if err := openDisks(t.Context(), d); err != nil {
			t.Fatal(err)
		}
		h := &Host{log: slog.New(slog.DiscardHandler), disks: d, startEnded: make(chan struct{}), shardsClosed: make(chan struct{})}
		close(h.startEnded)
		close(h.shardsClosed)
		began := time.Now()
		h.awaitOverdue()
		if time.Since(began) != abandonAfter {
			t.Errorf("without a hanging disk, a stop gets %v", time.Since(began))
		}
		d.slots[1].hung, began = "a write hangs", time.Now()
		stopped, stop := context.WithCancel(t.Context())
		stop()
		h.awaitOverdue()
		if err := h.abandon(stopped, nil, nil); err != nil || time.Since(began) >= closeWait {
			t.Errorf("the stop ends after %v with %v", time.Since(began), err)
		}
		if d.slots[0].disk != nil {
			t.Error("the other disk is still open")
		}
	})
}

func TestTheUnitHasTheLimitThatAStopExtends(t *testing.T) {
	unit, err := os.ReadFile("../systemd/ashlar-daemon.service")
	if want := "\nTimeoutStopSec=" + stopGrace.String() + "\n"; err != nil || !strings.Contains(string(unit), want) {
		t.Errorf("the unit lacks %q: %v", want, err)
	}
}

func TestAStopThatHangsIsNotExtendedForEver(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began, limit := time.Now(), time.Duration(0)
		keepExtending(ctx, func() { limit = time.Since(began) + stopGrace })
		if limit <= abandonAfter+closeWait || limit > 30*time.Second {
			t.Errorf("systemd kills the daemon after %v", limit)
		}
	})
}
