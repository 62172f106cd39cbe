package simdev

import (
	"sync"
	"testing"
)

// The writers of a crashed log still use the old device. The race detector checks that they may.
func TestARebootDuringCallsKeepsTheSize(t *testing.T) {
	const size = 4 * Atom
	old := New(size, Atom, 1)
	var calls sync.WaitGroup
	calls.Go(func() { _, _ = old.WriteAt(block(1), 0) }) // it fails if the reboot is first
	calls.Go(func() { _, _ = old.ReadAt(block(0), 0) })
	calls.Go(func() { old.Bytes() })
	next := old.Reboot(100)
	calls.Wait()
	for name, d := range map[string]*Device{"old": old, "next": next, "snapshot": next.Snapshot(100)} {
		_, err := d.ReadAt(block(0), size-Atom)
		if d.Bytes() != size || (err != nil) != (d == old) {
			t.Errorf("the %s device has %d bytes, and a read of its end returns %v", name, d.Bytes(), err)
		}
	}
}
