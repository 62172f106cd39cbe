package simulation

import "testing"

// The campaign with -undelete runs more seeds.
func TestRestoreToATime(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a second")
	}
	w := &worker{t: t}
	defer w.stop()
	for seed := range uint64(4) {
		s := Generate(seed + 1).WithUndelete()
		if r := w.play(s); r.Failure != nil {
			t.Error(report(w, s, r, false))
		}
	}
}
