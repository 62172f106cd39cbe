package rollcall

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestTrashIsRebuiltOnlyIfItMayBeNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		left    time.Duration
		change  func(*topology.Map)
		rebuilt bool
	}{
		"it is freed soon":      {left: time.Minute},
		"it has a long grace":   {left: time.Hour, rebuilt: true},
		"it is overdue":         {left: -time.Minute, rebuilt: true},
		"it may be a last copy": {time.Minute, func(m *topology.Map) { m.CheckDue = true }, true},
		"it has no redundancy":  {time.Minute, func(m *topology.Map) { m.Disks[1].State = topology.DiskFailed }, true},
	} {
		play(t, name, func(t *testing.T, s *scene) {
			s.r.cfg.TrashDue = func(context.Context, ashlar.WriteID) time.Time { return time.Now().Add(c.left) }
			s.Edit(func(m *topology.Map) { m.Level = topology.CurrentLevel() })
			s.store(0, 1, time.Hour, 0, 1, 2)
			s.run()
			s.Move(0, 2, 3)
			s.SetState(topology.DiskOut, 2)
			if c.change != nil {
				s.Edit(c.change)
			}
			sleep(pollEvery)
			var want [][3]byte
			if c.rebuilt {
				want = append(want, [3]byte{0, 1, 2})
			}
			s.want("afterwards", want...)
			s.wantCompared("afterwards", 1)
		})
	}
}
