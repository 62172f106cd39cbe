package daemon

import (
	"testing"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/internal/diskstate"
	placehealth "ashlar/placement/health"
)

func TestAFullThinPoolIsNoFaultOfTheDrive(t *testing.T) {
	w := newWatched(t)
	w.fault.Store(&driveFault{writesBelow: testDiskBytes, sparesLabels: true, cause: ashlar.E("pool", "", ashlar.Full, unix.ENOSPC)})
	want := func(when string) {
		t.Helper()
		r := w.report()[0]
		if r.Reason != placehealth.NoSpaceBelow || !r.Condition.Readable || r.Condition.Outages > 0 {
			t.Fatalf("%s: %q, %+v", when, r.Reason, r.Condition)
		}
	}
	if w.put(100) == nil {
		t.Fatal("the write has succeeded")
	}
	w.step()
	want("after a write")
	w.restart()
	want("after a restart")
	w.fault.Store(nil)
	w.step()
	if err, c := w.put(100), w.report()[0].Condition; err != nil || c.State != diskstate.Healthy {
		t.Errorf("with free space: %v, %+v", err, c)
	}
}
