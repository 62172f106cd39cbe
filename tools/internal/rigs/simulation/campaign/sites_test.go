package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -sites runs more seeds. In 135, a recovery adds an object whose event is yet to be sent.
func TestPairOfSites(t *testing.T) {
	w := longTest(t)
	for _, seed := range []uint64{1, 2, 3, 135} {
		s := simulation.Generate(seed).WithSites()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
