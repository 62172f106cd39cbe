package campaign

import (
	"testing"

	"ashlar/tools/internal/rigs/simulation"
)

// The campaign with -sites runs more seeds. In 135, a recovery adds an object whose event is yet to be sent.
func TestPairOfSites(t *testing.T) {
	w := longTest(t)
	failedReads := 0
	for _, seed := range []uint64{2, 14, 135} {
		s := simulation.Generate(seed).WithSites()
		r := w.play(s)
		if r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
		failedReads += r.Counts.Requests[simulation.PathSiteLog]
	}
	if failedReads == 0 && *allPaths {
		t.Errorf("no seed has reached the hard path %q", simulation.PathSiteLog)
	}
}
