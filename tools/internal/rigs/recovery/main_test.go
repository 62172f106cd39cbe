package recovery

import (
	"testing"

	"ashlar/tools/internal/rigs/clustertest"
)

func TestMain(m *testing.M) {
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
		"TestRestoreReportsFreedObjects",
		"TestPartitionsOnAddedShards",
	)
}
