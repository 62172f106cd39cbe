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
		"TestMetadataHeals",
		"TestIndexLost",
		"TestQuorumFromOneMemberAndFromTheHosts",
		"TestRestoreOfABackupFromBeforeMoves",
		"TestSixServers",
		"TestStatusWhileADiskHeals",
	)
}
