//go:build integration

package moves

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	// No request may fail while hosts restart. Beside the other tests, its seven hosts get too little
	// of the one process to elect a leader in time.
	devtest.Alone("TestClusterGrowsAndShrinks")
	devtest.AloneUnderDetector("TestMoverIsKilled")
	clustertest.MainOnSmallServers(m,
		"TestMoverTargetFillsUp",
		"TestMoverIsKilled",
		"TestCodeChangesUnderLoad",
		"TestFullClusterSaysSo",
		"TestOneServerGrows",
	)
}
