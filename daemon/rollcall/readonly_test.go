package rollcall

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

func TestOnlyARebuildStartsFromAReadOnlyDisk(t *testing.T) {
	play(t, "", func(t *testing.T, s *scene) {
		s.store(0, 1, time.Hour, 0)
		s.SetLastResort(topology.DiskOut, 0)
		s.compareAll()
		s.want("before the rebuild")
		s.Move(0, 0, 3)
		s.compareFills()
		s.wantCompared("before its piece is queued", 0)
		s.r.feed(t.Context())
		s.want("in the rebuild", [3]byte{0, 1, 0})
	})
}
