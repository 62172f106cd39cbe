package outage

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestZoneIsCutOff",
		"TestEventsSurviveKills",
		"TestDegraded/4+2",
		"TestReadsWithoutALeader",
		"TestDegraded",
	)
}
