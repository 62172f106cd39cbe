package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -undelete runs more seeds.
func TestRestoreToATime(t *testing.T) {
	w := longTest(t)
	for _, seed := range []uint64{2, 3, 4} {
		s := simulation.Generate(seed).WithUndelete()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
