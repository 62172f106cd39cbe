package chaos

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.Main(m,
		"TestChaos",
		"TestFault01PowerCutOfOneHost",
		"TestFault02PowerCutOfAllHosts",
		"TestFault15AllDisksLie",
	)
}
