//go:build integration

package simulation

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// The leader writes one map after another to a slow disk, so heartbeats wait for it. That is no silence.
func TestASlowLeaderMarksOnlySilentHostsDown(t *testing.T) {
	shape := Shape{Hosts: 4, Zones: 4, Disks: 1, Large: ashlar.Code{K: 1, M: 3}, Small: ashlar.Code{K: 1, M: 3}}
	for _, writeTime := range []time.Duration{300 * time.Millisecond, 400 * time.Millisecond, 700 * time.Millisecond, 1400 * time.Millisecond} {
		t.Run(fmt.Sprint(writeTime), func(t *testing.T) {
			runHistories(t, shape, func(h *histories) {
				before := h.operator.Map()
				h.quorum.store.writeTime.Store(int64(writeTime))
				h.changeSettingsFor(min(120*writeTime, 2*time.Minute))
				after := h.operator.Map()
				if n := after.Epoch - before.Epoch; n < 50 {
					t.Errorf("only %d maps were written", n)
				}
				for i, host := range after.Hosts {
					if host.State != topology.HostUp || !host.Since.Equal(before.Hosts[i].Since) {
						t.Errorf("%s is %v since %v", host.Name, host.State, host.Since)
					}
				}

				h.power(h.hostNamed(after.Hosts[0].Name), 1)
				h.changeSettingsFor(after.Settings.DownAfter + 60*writeTime)
				if got := h.operator.Map().Hosts[0].State; got != topology.HostDown {
					t.Errorf("a host without power is %v", got)
				}
				h.quorum.store.writeTime.Store(0)
				h.power(h.hostNamed(after.Hosts[0].Name), -1)
			})
		})
	}
}

// changeSettingsFor keeps the leader writing maps, with commands of two operators.
func (h *histories) changeSettingsFor(d time.Duration) {
	h.setPace(fullPace, time.Time{})
	ctx, cancel := context.WithTimeout(h.ctx, d)
	defer cancel()
	var operators sync.WaitGroup
	for first := range 2 {
		operators.Go(func() {
			for n := first; ctx.Err() == nil; n += 2 {
				change := state.SettingsChange{OutAfter: time.Hour + time.Duration(n)*time.Second}
				if _, err := h.operator.SetSettings(ctx, change); err != nil {
					ashlar.Sleep(ctx, time.Second) // the caller counts the maps
				}
			}
		})
	}
	operators.Wait()
}
