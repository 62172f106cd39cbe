package dev_test

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestStatus", "TestMoveOverToTLS", "TestRestart/processes", "TestKillAll/processes")
	clustertest.UseSmallServers() // most tests start processes, and six of them starve the clusters in this one
	clustertest.Main(m,
		"TestLoopDevices",
		"TestStatus",
		"TestMoveOverToTLS",
		"TestRestart",
		"TestStoppingLetsDownloadsEnd",
		"TestCertificatesExpireAndAreRevoked",
	)
}
