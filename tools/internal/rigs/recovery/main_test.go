//go:build integration

package recovery

import (
	"testing"

	"ashlar/tools/dev/devtest"
	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
	devtest.AloneUnderDetector("TestIndexLost", "TestSixServers")
	clustertest.MainOnSmallServers(m,
		"TestShardsFromOneReplicaAndFromTheJournal",
		"TestDisksDieForGood",
		"TestRestoreFromBackup",
		"TestIndexLost",
		"TestMetadataHeals",
		"TestQuorumFromOneMemberAndFromTheHosts",
		"TestSixServers",
		"TestRestoreOfABackupFromBeforeMoves",
		"TestStatusWhileADiskHeals",
		"TestOneServer",
		"TestCompressedObjectsEqualPlainOnes",
		"TestRestoreReportsFreedObjects",
		"TestPartitionsOnAddedShards",
	)
}
