//go:build integration

package simulation

import (
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// The status has the figures of the model, and the model objects to any higher one.
func TestSurvivesCountsMachinesAndDrives(t *testing.T) {
	for hardware, want := range map[Hardware]health.Survival{
		{HostsPerMachine: 1, DisksPerDrive: 1}:                       {Disks: 2, Hosts: 1},
		{HostsPerMachine: 1, DisksPerDrive: 2}:                       {Disks: 1, Hosts: 1},
		{HostsPerMachine: 1, DisksPerDrive: 1, StateOnDrive: true}:   {Disks: 1, Hosts: 1},
		{HostsPerMachine: 2, DisksPerDrive: 1}:                       {Disks: 2},
		{HostsPerMachine: 3, DisksPerDrive: 2, OneSetOfDrives: true}: {},
	} {
		t.Run(fmt.Sprint(hardware), func(t *testing.T) {
			shape := Shape{Hosts: 3, Zones: 1, Disks: 2, Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 4, M: 2}, Hardware: hardware}
			runHistories(t, shape, func(h *histories) {
				h.wait(time.Minute)
				st, err := h.operator.Status(h.ctx)
				if err != nil || st.Reads != want || st.Verdict != health.Healthy {
					t.Errorf("%s, survives %+v, want %+v: %v", st.Verdict, st.Reads, want, err)
				}
				if p, err := h.operator.Plan(h.ctx); err != nil || p.Survives.Now != want || p.Survives.After != want {
					t.Errorf("a plan survives %+v, want %+v: %v", p.Survives, want, err)
				}
				m := h.operator.Map()
				h.mu.Lock()
				defer h.mu.Unlock()
				for _, figure := range []*health.Survival{&st.Reads, &st.Classes[0].Reads} {
					for _, claim := range []health.Survival{{Disks: want.Disks + 1}, {Hosts: want.Hosts + 1}, {Zones: 1}, want} {
						*figure = claim
						if doubted := len(h.doubtStatus(m, &st)) > 0; doubted != (claim != want) {
							t.Errorf("the model doubts %+v: %t", claim, doubted)
						}
					}
				}
				st.Writes.Disks++
				if len(h.doubtWrites(&st)) == 0 && hardware.DisksPerDrive == 1 && !hardware.StateOnDrive {
					t.Errorf("the model believes that writes survive %+v", st.Writes)
				}
			})
		})
	}
}
