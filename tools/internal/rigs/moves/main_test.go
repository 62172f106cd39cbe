package moves

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestClusterGrowsAndShrinks",
		"TestMoverTargetFillsUp",
		"TestMoverIsKilled",
		"TestCodeChangesUnderLoad",
		"TestFullClusterSaysSo",
		"TestOneServerGrows",
	)
}
