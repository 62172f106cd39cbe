package daemon

import (
	"log/slog"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

func TestALateClearKeepsNewerFaults(t *testing.T) {
	for _, restart := range []bool{false, true} {
		w := newWatched(t)
		w.slots[0].faults.AddBadBlock(0)
		seen := w.report()[0]
		w.zero(0, label.AreaBytes)
		w.look(diskstate.Overwritten, false, false) // this heartbeat is lost, or follows the command
		if restart {
			w.restart()
		}
		w.clearAfter(seen)
		if r := w.report()[0]; r.Condition.State != diskstate.Overwritten || r.CorruptRecords != 2 || r.Condition.BadBlocks != 0 {
			t.Errorf("restart %v: %d corrupt records, %+v", restart, r.CorruptRecords, r.Condition)
		}
		w.clear()
		w.look(diskstate.Healthy, false, false)
	}
}

func TestALateClearKeepsFindingsWithoutACount(t *testing.T) {
	w := newWatched(t)
	s, seen := w.slots[0], w.report()[0]
	s.disk.SetSlow("late")
	s.faults.SetOtherOwner()
	w.clearAfter(seen)
	if c := w.report()[0].Condition; c.State != diskstate.Slow || s.retry.due() {
		t.Errorf("before they were reported: %+v, retry %+v", c, s.retry)
	}
	w.clear()
	if c := w.report()[0].Condition; c.State != diskstate.Healthy || !s.retry.due() {
		t.Errorf("after they were reported: %+v, retry %+v", c, s.retry)
	}
}

func TestTheLogNamesADiskByItsLabel(t *testing.T) {
	w := newWatched(t)
	w.disks = w.again(t)
	var log strings.Builder
	w.log = slog.New(slog.NewTextHandler(&log, nil))
	disk, err := w.openDevice(t.Context(), &slot{name: "h/d07", path: w.cfg.Disks[0]})
	if err != nil {
		t.Fatal(err)
	}
	disk.Fence("worn out")
	disk.Close()
	if !strings.Contains(log.String(), "disk=h/d01") {
		t.Errorf("the log says: %s", &log)
	}
}

// Opening a disk rewrites its labels, which heals a pending sector before the monitor can meet it.
func TestALabelThatIsUnreadableAtOpenCountsUnlessItWasKnown(t *testing.T) {
	for name, c := range map[string]struct {
		known []int64
		state diskstate.State
	}{
		"no block":      {nil, diskstate.BadSectors},
		"a data block":  {[]int64{testDiskBytes / 2}, diskstate.BadSectors},
		"another label": {[]int64{label.AreaBytes / 2}, diskstate.BadSectors},
		"that label":    {[]int64{0}, diskstate.Healthy},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWatched(t)
			w.slots[0].disk.SetBadBlocks(c.known)
			w.slots[0].faults.SetUnreadable(c.known)
			w.fault.Store(&driveFault{readsBelow: 1, cause: unix.EIO})
			w.restart()
			w.fault.Store(nil)
			w.look(c.state, false, false)
		})
	}
}
