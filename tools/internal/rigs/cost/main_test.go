//go:build integration

package cost

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	clustertest.Main(m, "TestDeletesShareFlushes", "TestHardDisks", "TestJournalCost")
}
