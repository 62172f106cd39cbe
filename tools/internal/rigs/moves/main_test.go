package moves

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestMoverIsKilled", "TestClusterGrowsAndShrinks")
	clustertest.MainOnSmallServers(m,
		"TestClusterGrowsAndShrinks",
		"TestMoverTargetFillsUp",
		"TestMoverIsKilled",
		"TestCodeChangesUnderLoad",
		"TestFullClusterSaysSo",
		"TestOneServerGrows",
	)
}
