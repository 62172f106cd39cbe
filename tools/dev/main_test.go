package dev_test

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestMoveOverToTLS",
		"TestStatus",
		"TestLoopDevices",
		"TestRestart",
		"TestKillAll",
	)
}
