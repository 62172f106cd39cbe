//go:build integration

package simulation

import "testing"

func TestCampaignFailsIfTooManySeedsStop(t *testing.T) {
	for _, tc := range []struct {
		seeds, stopped int
		fails          bool
	}{
		{1, 0, false}, {1, 1, true}, {4, 2, false}, {4, 3, true}, {10, 4, false}, {11, 4, true}, {12, 4, false},
		{100, 4, false}, {100, 5, true}, {200, 5, true}, {300, 6, false}, {300, 7, true}, {1000, 20, false}, {1000, 21, true},
	} {
		var totals Totals
		for seed := range tc.seeds {
			r := Result{Seed: uint64(seed), Counts: newCounts()}
			if seed < tc.stopped {
				r.Stopped = []StopReason{settingsLost, twoHistories}[seed%2]
			}
			totals.Add(r)
		}
		if err := totals.CheckStopped(); (err != nil) != tc.fails {
			t.Errorf("%d of %d seeds stop: %v", tc.stopped, tc.seeds, err)
		}
	}
}
