package simulation

import "testing"

// The campaign with -sites runs more seeds.
func TestPairOfSites(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	w := &worker{t: t}
	defer w.stop()
	for seed := range uint64(3) {
		s := Generate(seed + 1).WithSites()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
