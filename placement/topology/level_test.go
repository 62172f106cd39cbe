package topology

import "testing"

func TestLevelsThatStoredFormatsNeed(t *testing.T) {
	for stored, want := range map[StoredFormats][2]Level{
		0: {Level6, Level6}, StoresMerges | StoresAccounts: {Level6, Level6}, StoresRateLimits: {Level7, Level6}, StoresHiddenNames: {Level7, Level7},
	} {
		if got := [2]Level{stored.LevelMin(), stored.HostLevelMin()}; got != want {
			t.Errorf("with %q, gateways and hosts need %v, want %v", stored, got, want)
		}
	}
	if got := (StoresRangeSplits | StoresRateLimits).String(); got != "partitions that split by key range or in parallel, rate limits" {
		t.Error(got)
	}
}
