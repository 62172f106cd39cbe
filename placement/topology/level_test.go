package topology

import "testing"

func TestLevelsThatAMapNeeds(t *testing.T) {
	for _, c := range []struct {
		name         string
		m            Map
		member, host Level
	}{
		{"plain", Map{}, Level1, Level1},
		{"moves are paused", Map{Settings: Settings{MovesPaused: true}}, Level2, Level1},
		{"data moves", Map{Groups: []Group{{Fills: []Fill{{}}}}}, Level2, Level2},
		{"a shard is being recovered", Map{Shards: []Shard{{Survivor: 1}}}, Level3, Level1},
		{"a partition has moved", Map{PartitionsMoved: true}, Level3, Level3},
		{"with an account", Map{Stored: StoresAccounts}, Level4, Level1},
		{"after a split by range", Map{PartitionsMoved: true, Stored: StoresRangeSplits}, Level4, Level4},
		{"with compression", Map{Stored: StoresCompression}, Level5, Level5},
		{"after a merge", Map{Stored: StoresMerges}, Level5, Level5},
		{"with usage counts on all shards", Map{Stored: StoresSpreadUsage}, Level5, Level1},
		{"with a rate limit", Map{Stored: StoresRateLimits}, Level7, Level1},
		{"after a recovery", Map{Generation: 1}, Level4, Level1},
	} {
		if member, host := c.m.MemberLevelMin(), c.m.HostLevelMin(); member != c.member || host != c.host {
			t.Errorf("%s: members need level %d and hosts %d, want %d and %d", c.name, member, host, c.member, c.host)
		}
	}
}
