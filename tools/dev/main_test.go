package dev_test

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestLoopDevices",
		"TestStatus",
		"TestMoveOverToTLS",
		"TestRestart",
		"TestStoppingLetsDownloadsEnd",
		"TestCertificatesExpireAndAreRevoked",
	)
}
