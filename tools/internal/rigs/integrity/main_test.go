//go:build integration

package integrity

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestVerdictIsTrue")
	clustertest.MainOnSmallServers(m,
		"TestAgeing",
		"TestReportAndDisksAgree",
		"TestAnObjectWithNoPieceLeftIsNamed",
		"TestVerdictIsTrue",
		"TestScrubFindsAndRepairsRot",
		"TestGarbage",
		"TestForgottenPieces",
	)
}
