package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -aged runs more seeds.
func TestAgedDisks(t *testing.T) {
	w := longTest(t)
	for seed := range uint64(3) {
		s := simulation.Generate(seed + 1).WithAgedDisks()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
