//go:build integration

package chaos

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestChaos")
	clustertest.Main(m,
		"TestChaos",
		"TestFault01PowerCutOfOneHost",
		"TestFault02PowerCutOfAllHosts",
		"TestFault15AllDisksLie",
	)
}
