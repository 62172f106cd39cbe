package campaign

import (
	"flag"
	"testing"

	"ashlar/internal/seedtest"
	"ashlar/tools/internal/rigs/simulation"
)

var splitSeeds = flag.Uint64("split-seeds", 1, "the number of seeds that run with automatic splits")

func TestAutomaticSplits(t *testing.T) {
	w := longTest(t)
	automatic := 0
	first := seedtest.Seed(t)
	for seed := first; seed < first+*splitSeeds; seed++ {
		s := simulation.Generate(seed).WithAutomaticSplits()
		r := w.play(s)
		if r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
		automatic += r.Splits
	}
	t.Logf("%d seeds, %d automatic splits", *splitSeeds, automatic)
	if automatic == 0 {
		t.Error("no partition has split")
	}
}
