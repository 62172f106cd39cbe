package rollcall

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestComparisonsPauseOnlyForClients(t *testing.T) {
	for _, c := range []struct {
		busy       bool
		step, want time.Duration
	}{
		{false, yieldMin, 0},
		{true, yieldMin / 4, 25 * yieldMin},
		{true, 3 * yieldMin, 300 * yieldMin},
		{true, time.Minute, 100 * yieldMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := pace{resumed: time.Now()}
			for range 100 {
				time.Sleep(c.step)
				p.yield(t.Context(), func() bool { return c.busy })
			}
			if p.rested != c.want {
				t.Errorf("%+v: the pauses took %v", c, p.rested)
			}
		})
	}
}

func TestWhichRebuildsAreUrgent(t *testing.T) {
	for _, parity := range []uint8{1, 2} {
		for offline := range 2 {
			m := &topology.Map{
				Settings: topology.Settings{Large: ashlar.Code{K: 2, M: parity}, Small: ashlar.Code{K: 1, M: parity}},
				Hosts:    []topology.Host{{ID: 1}},
				Disks:    []topology.Disk{{Host: 1}, {Host: 1}, {Host: 1}, {Host: 1}, {Host: 1, State: topology.DiskOut}},
				Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3}, Fills: []topology.Fill{{Position: 3, From: 4}}}},
			}
			for n := range offline {
				m.Disks[n].State = topology.DiskFailed
			}
			if got, want := anyEndangered(m), 1+offline >= int(parity); got != want {
				t.Errorf("with %d parity pieces and %d further disks offline, urgent is %t", parity, offline, got)
			}
			m.Groups[0].Fills = append(m.Groups[0].Fills, topology.Fill{Position: 2, From: 1, Gap: true})
			if !anyEndangered(m) {
				t.Errorf("with %d parity pieces, a rebuild beside a gap is not urgent", parity)
			}
		}
	}
}
