//go:build integration

package simulation

import (
	"fmt"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/health"
)

// A restored quorum has forgotten two hosts, and gives the id of the first to the second.
func TestForgottenHostsReturnInAnotherOrder(t *testing.T) {
	code := ashlar.Code{K: 1, M: 1}
	for _, hosts := range []int{1, 2, 3} { // the added hosts have two replicas, one or none
		for _, returns := range []string{"soon", "after the recovery", "without a restart"} {
			t.Run(fmt.Sprintf("hosts=%d,%s", hosts, returns), func(t *testing.T) {
				late := returns == "after the recovery"
				runHistories(t, Shape{Hosts: hosts, Zones: 1, Disks: 2, Large: code, Small: code}, func(h *histories) {
					restoreQuorum := h.imageOf(nil, false, true)
					first := h.addHost(h.hosts[0].zone, 1)
					h.wait(time.Minute)
					second := h.addHost(h.hosts[0].zone, 1)
					h.wait(time.Minute)
					h.write("after", 3)
					h.wait(2 * health.JournalLagMax)
					offline := h.power
					if returns == "without a restart" {
						offline = func(one *host, by int) { h.change(func() { one.hung += by }) }
					}
					offline(first, 1)
					h.power(second, 1)
					restoreQuorum()
					h.power(second, -1)
					h.wait(10 * time.Second)
					if !late {
						offline(first, -1)
					}
					h.wait(30 * time.Second)
					lacks := late || hosts < 3
					if h.shows(health.QuorumOutdated) != lacks {
						t.Errorf("status: %+v", h.status.Codes)
					}
					if _, err := h.recoverWith(false); lacks && err != nil {
						t.Error(err)
					}
					if late {
						offline(first, -1)
					}
					h.requireAll()
					if m := h.operator.Map(); len(m.Hosts) != hosts+2 || h.shows(health.HostDown) {
						t.Errorf("hosts: %+v", m.Hosts)
					}
				})
			})
		}
	}
}
