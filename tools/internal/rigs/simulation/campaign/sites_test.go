package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -sites runs more seeds.
func TestPairOfSites(t *testing.T) {
	w := longTest(t)
	for seed := range uint64(3) {
		s := simulation.Generate(seed + 1).WithSites()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
