package integrity

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestReportAndDisksAgree",
		"TestAnObjectWithNoPieceLeftIsNamed",
		"TestVerdictIsTrue",
		"TestScrubFindsAndRepairsRot",
		"TestGarbage",
		"TestForgottenPieces",
	)
}
