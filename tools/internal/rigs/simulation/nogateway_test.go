//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar/placement/health"
)

func TestStatusMissesTheLastGateway(t *testing.T) {
	runHistories(t, threeHosts, func(h *histories) {
		require := func(after time.Duration, raised bool, when string) {
			h.wait(after)
			if h.shows(health.NoGateway) != raised || (h.status.Verdict == health.Degraded) != raised {
				t.Errorf("%s: status %s, %+v", when, h.status.Verdict, h.status.Codes)
			}
		}
		changeLeader := func() {
			h.depose()
			h.elect()
		}
		require(2*time.Minute, false, "with a gateway")
		h.killGateways()
		changeLeader()
		require(30*time.Second, false, "while the gateway may be restarting")
		require(2*time.Minute, true, "under a leader that has never heard a gateway")
		changeLeader()
		require(30*time.Second, true, "under the next leader")
		h.restartGateways()
		require(30*time.Second, false, "when the gateway is back")
	})
}
