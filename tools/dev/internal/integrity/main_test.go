package integrity

import (
	"testing"

	"ashlar/tools/dev/internal/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.MainOnSmallServers(m,
		"TestAnObjectWithNoPieceLeftIsNamed",
		"TestVerdictIsTrue",
		"TestForgottenPieces",
		"TestReportAndDisksAgree",
		"TestScrubFindsAndRepairsRot",
	)
}
