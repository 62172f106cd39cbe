//go:build integration

package outage

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestZoneIsCutOff")
	clustertest.MainOnSmallServers(m,
		"TestZoneIsCutOff",
		"TestEventsSurviveKills",
		"TestDegraded/4+2",
		"TestReadsWithoutALeader",
		"TestDegraded",
	)
}
