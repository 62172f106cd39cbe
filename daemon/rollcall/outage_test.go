package rollcall

import (
	"testing"
	"time"

	"ashlar/placement/topology"
)

func (s *scene) checkEvents() {
	s.r.noteEvents(s.Map(), time.Now())
	s.r.comparePending(s.t.Context(), s.Map(), time.Now())
	s.r.watch.Rest()
}

func TestACheckIsRepeatedIfItHasSkippedALocalDisk(t *testing.T) {
	for _, when := range []string{"before", "during"} {
		play(t, when, func(t *testing.T, s *scene) {
			s.store(0, 1, time.Hour, 0, 1, -1)
			disk := s.Disks[0]
			if when == "before" {
				s.r.Remove(disk.ID)
			} else {
				time.AfterFunc(confirmAfter/2, func() { s.r.Remove(disk.ID) })
			}
			s.checkEvents()
			if s.r.Checked() == s.Map().Epoch {
				t.Error("the check has ended without the disk")
			}
			s.r.Add(disk.ID, disk)
			s.checkEvents()
			s.want("with the disk", [3]byte{0, 1, 2})
			if s.r.Checked() != s.Map().Epoch {
				t.Error("the check has not ended")
			}
		})
	}
}

func TestACheckDoesNotWaitForADiskThatIsGone(t *testing.T) {
	for name, edit := range map[string]func(*topology.Map){
		"failed": func(m *topology.Map) { m.Disks[0].State = topology.DiskFailed },
		"moved":  func(m *topology.Map) { m.Disks[0].Host = m.Disks[5].Host },
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.r.Remove(s.Disks[0].ID)
			s.Edit(edit)
			s.checkEvents()
			if s.r.Checked() != s.Map().Epoch {
				t.Error("the check has not ended")
			}
		})
	}
}
