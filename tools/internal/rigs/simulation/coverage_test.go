//go:build integration

package simulation

import (
	"slices"
	"testing"
)

func TestASampleAddsOnlyWhatItLacks(t *testing.T) {
	// needed returns the kinds that a sample asks for if it lacks one hard path or kind.
	needed := func(lacks string) (wanted []Kind) {
		counts := newCounts()
		for _, path := range hardPaths {
			counts.Requests[path] = 1
		}
		for _, k := range kinds {
			counts.Events[k.kind] = 1
		}
		delete(counts.Requests, lacks)
		delete(counts.Events, Kind(lacks))
		var totals Totals
		totals.Add(Result{Counts: counts})
		for _, k := range kinds {
			if totals.Needs(Scenario{Events: []Event{{Kind: k.kind}}}) {
				wanted = append(wanted, k.kind)
			}
		}
		return wanted
	}
	cases := map[string][]Kind{"nothing": nil, "pieces-damaged": nil, "host-hangs": {"host-hangs"}}
	for path, cause := range pathCauses { // both names must exist
		cases[path] = []Kind{cause}
	}
	for lacks, want := range cases {
		if got := needed(lacks); !slices.Equal(got, want) {
			t.Errorf("a sample that lacks %s needs %q, want %q", lacks, got, want)
		}
	}
	if got := needed(pathScanPage); len(got) != len(kinds) {
		t.Errorf("a path without a cause needs only %q", got)
	}
}
