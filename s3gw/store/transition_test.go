package store

import (
	"testing"

	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store/row"
)

func TestDeleteMarkerDoesNotCancelADueTransition(t *testing.T) {
	for _, c := range []struct {
		name      string
		moveAfter int
		days      []float64 // between the visits
		suspend   bool
		class     string
		table     uint8
	}{
		{"both are due", 1, []float64{5}, false, "WARM", 1},
		{"versioning is suspended", 1, []float64{5}, true, "WARM", 1},
		{"the transition is still queued", 1, []float64{2, 3}, false, "WARM", 1},
		{"the transition is due later", 7, []float64{5, 5}, false, "", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newClassRig(t)
			want(t, r.SetVersioning(r.ctx, "b", VersioningEnabled), nil)
			o := r.put(t, "b", "k", "x")
			if c.suspend {
				want(t, r.SetVersioning(r.ctx, "b", VersioningSuspended), nil)
			}
			r.rule(t, lifecycle.Rule{Days: 3, Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: c.moveAfter}}})
			for _, days := range c.days {
				r.pass(t, days)
			}
			if r.Stats().Expired != 1 {
				t.Fatalf("the marker waits: %+v", r.Stats())
			}
			_, err := r.work(t, (*Rewriter).Transitions)
			want(t, err, nil)
			r.placed(t, "k", o.Version, c.class, c.table)
			r.audit(t)
			r.auditAgenda(t)
			if n := r.census(t)[row.KindRewrite]; n > 0 {
				t.Errorf("%d keys stay in the queue", n)
			}
		})
	}
}
