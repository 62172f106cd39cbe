package rollcall

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ashlar/daemon/internal/memdisks"
	"ashlar/daemon/stripe"
	"ashlar/placement/topology"
)

// A stripe lacks two pieces. The first arrives during the check, on a host that may have ended its own.
func TestACheckDoesNotEndByDelegatingToALatePiece(t *testing.T) {
	for _, cause := range []string{"offline", "silent", "young"} {
		for _, disks := range [][]topology.DiskNum{{1, 0, 2}, {1, 2, 0}} {
			play(t, fmt.Sprint(cause, disks), func(t *testing.T, s *scene) {
				s.Edit(func(m *topology.Map) { m.Groups[0].Disks = disks })
				holders := []int{-1, -1, -1}
				holders[slices.Index(disks, 0)] = 0
				age := time.Hour
				switch cause {
				case "offline":
					s.SetState(topology.DiskFailed, 2)
				case "silent":
					s.FailAll(memdisks.Has, 2)
				case "young":
					age = 0
				}
				x := s.store(0, 1, age, holders...)
				s.checkEvents()

				s.Store(x, 1)
				s.Intercept(nil)
				s.SetState(topology.DiskUp, 2)
				sleep(DefaultSettle)
				s.checkEvents()
				if !slices.ContainsFunc(s.reported, func(m stripe.Missed) bool { return disks[m.Index] == 2 }) {
					t.Error("the second piece was not reported")
				}
				if s.r.Checked() != s.Map().Epoch || len(s.r.kept) > 0 {
					t.Errorf("checked up to epoch %d of %d, and %d stripes are kept", s.r.Checked(), s.Map().Epoch, len(s.r.kept))
				}
			})
		}
	}
}
