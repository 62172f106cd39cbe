package daemon

import (
	"testing"

	"ashlar/daemon/internal/memdisks"
	"ashlar/placement/topology"
)

func TestHeartbeatsAreQuickOnlyAtTheEndOfARebuild(t *testing.T) {
	c := memdisks.New(3, []topology.DiskNum{0, 1})
	var ending rebuildEnd
	want := func(when string, piecesLeft uint64, want int) {
		quick := 0
		for range 100 {
			if ending.near(c.Map(), piecesLeft) {
				quick++
			}
		}
		if quick != want {
			t.Errorf("%s: %d quick heartbeats, want %d", when, quick, want)
		}
	}
	c.Move(0, 0, 2)
	want("during a move", 0, 0)
	c.SetState(topology.DiskOut, 0)
	want("with nothing to rebuild", 0, quickBeats)
	want("during the rebuild", 1, 0)
	want("after it", 0, quickBeats)
}
