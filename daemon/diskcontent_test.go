package daemon

import (
	"context"
	"testing"

	"ashlar/diskmgr/label"
	"ashlar/internal/diskstate"
)

func TestAnInterruptedSampleDoesNotProveAnErasure(t *testing.T) {
	for _, recordsGone := range []bool{false, true} {
		w := newWatched(t)
		w.zero(0, label.AreaBytes)
		w.zero(testDiskBytes-label.AreaBytes, testDiskBytes)
		if recordsGone {
			w.zero(0, testDiskBytes)
		}
		stopped, cancel := context.WithCancel(t.Context())
		cancel()
		if s := w.slots[0]; !w.checkContent(stopped, s, s.disk, s.wal) {
			t.Fatal("the disk was closed without its labels")
		}
		w.look(diskstate.Overwritten, recordsGone, recordsGone)
		w.restart()
		w.look(diskstate.Overwritten, recordsGone, recordsGone)
	}
}

func TestARefillEndsWhenNoRecordIsLost(t *testing.T) {
	for _, spinDown := range []bool{false, true} {
		empty := &watched{disks: testDisks(t, 1), t: t}
		empty.restart()
		for name, w := range map[string]*watched{"emptied": empty, "repaired": newWatched(t)} {
			w.cfg.SpinDown = spinDown
			w.slots[0].faults.SetErased("erased")
			w.clear()
			w.step()
			if w.slots[0].faults.Refilling() {
				t.Errorf("%s, spin-down %v: the next erasure would leave it in service", name, spinDown)
			}
		}
	}
}
