package dev_test

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestStatus", "TestMoveOverToTLS", "TestRestart/processes", "TestKillAll/processes")
	clustertest.MainOnSmallServers(m,
		"TestLoopDevices",
		"TestStatus",
		"TestMoveOverToTLS",
		"TestRestart",
		"TestStoppingLetsDownloadsEnd",
		"TestCertificatesExpireAndAreRevoked",
	)
}
