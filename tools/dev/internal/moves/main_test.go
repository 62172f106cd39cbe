package moves

import (
	"testing"

	"ashlar/tools/dev/internal/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestClusterGrowsAndShrinks",
		"TestMoverTargetFillsUp",
		"TestMoverIsKilled",
		"TestCodeChangesUnderLoad",
	)
}
