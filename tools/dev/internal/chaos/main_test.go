package chaos

import (
	"testing"

	"ashlar/tools/dev/internal/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.Main(m,
		"TestChaos",
		"TestFault01PowerCutOfOneHost",
		"TestFault02PowerCutOfAllHosts",
		"TestFault15AllDisksLie",
	)
}
