package campaign

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"ashlar/internal/integrationtest"
	"ashlar/tools/internal/rigs/simulation"
)

const (
	fixedSeeds = 20
	// These short ones run without the integration tests.
	quickFirst, quickLast = 2, 4
	// A sample adds at most addedMax seeds, none above addedSeedMax, before it tries longSeeds.
	addedMax     = 80
	addedSeedMax = 1000
)

// laterSeeds are fixed too. They have events that the first ones lack, need an excuse that those do not, or
// have found a defect.
var laterSeeds = []uint64{125, 132, 134, 152, 174, 296, 441, 499, 1361, 1489, 2438, 5943, 9542, 9945, 510467, 510682, 510736}

// longSeeds were chosen for the same reasons, but the sample plays them only for what it still lacks.
var longSeeds = []uint64{133, 144, 3792, 5722, 7068, 9432, 9959, 285604986, 651440003}

// playSample is the campaign without -seeds.
func playSample(t *testing.T) {
	if integrationtest.Reduced(t) {
		campaign(t, quickFirst, quickLast)
		return
	}
	totals := campaign(t, 1, fixedSeeds, laterSeeds...)
	if !testing.Short() && *only == "" && !*restores && !*sites && !*aged {
		addSeeds(t, totals)
		if *allPaths && !t.Failed() {
			requireCoverage(t, totals)
		}
	}
	totals.PrintPaths(os.Stdout)
	totals.PrintCoverage(os.Stdout)
}

// addSeeds plays one seed after the other, so that its choice does not depend on the machine.
func addSeeds(t *testing.T, totals *simulation.Totals) {
	w := &worker{t: t}
	defer w.stop()
	var added []uint64
	try := func(seed uint64) {
		s := simulation.Generate(seed)
		if t.Failed() || slices.Contains(laterSeeds, seed) || slices.Contains(added, seed) || !totals.Needs(s) {
			return
		}
		added = append(added, seed)
		r := w.play(s)
		totals.Add(r)
		if r.Failure != nil {
			t.Fail()
			fmt.Print(report(w, s, r, *shrink > 0))
		}
	}
	for seed := uint64(fixedSeeds + 1); seed <= addedSeedMax && len(added) < addedMax; seed++ {
		try(seed)
	}
	for _, seed := range longSeeds {
		try(seed)
	}
	t.Logf("seeds that were added to the fixed ones: %v", added)
	if err := totals.CheckStopped(); err != nil {
		t.Error(err)
	}
}

func requireCoverage(t *testing.T, totals *simulation.Totals) {
	if paths := totals.Unreached(); len(paths) > 0 {
		t.Errorf("no seed has reached these hard paths: %q. Fix the workload, or raise their share in addRarePaths.", paths)
	}
	if kinds := totals.Unplayed(); len(kinds) > 0 {
		t.Errorf("these kinds of events have happened in no seed: %q", kinds)
	}
}
