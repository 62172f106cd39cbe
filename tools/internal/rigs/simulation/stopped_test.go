package simulation

import "testing"

func TestCampaignFailsIfTooManySeedsStop(t *testing.T) {
	for _, tc := range []struct {
		seeds, stopped int
		fails          bool
	}{{1, 1, false}, {100, 4, false}, {100, 5, true}, {200, 5, true}, {300, 6, false}, {300, 7, true}, {1000, 20, false}, {1000, 21, true}} {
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
