package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -undelete runs more seeds.
func TestRestoreToATime(t *testing.T) {
	w := longTest(t)
	for seed := range uint64(4) {
		s := simulation.Generate(seed + 1).WithUndelete()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
