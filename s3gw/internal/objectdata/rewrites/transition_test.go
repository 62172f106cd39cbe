package rewrites_test

import (
	"testing"

	. "ashlar/s3gw/internal/storetest"
	"ashlar/s3gw/lifecycle"
	"ashlar/s3gw/store"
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
			r := NewClassRig(t)
			Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningEnabled), nil)
			o := r.Put(t, "b", "k", "x")
			if c.suspend {
				Want(t, r.SetVersioning(r.Ctx, "b", store.VersioningSuspended), nil)
			}
			r.Rule(t, lifecycle.Rule{Days: 3, Greater: new(uint64), Transitions: []lifecycle.Transition{{Class: "WARM", Days: c.moveAfter}}})
			for _, days := range c.days {
				r.Pass(t, days)
			}
			if r.Stats().Expired != 1 {
				t.Fatalf("the marker waits: %+v", r.Stats())
			}
			_, err := r.Work(t, (*store.Rewriter).Transitions)
			Want(t, err, nil)
			r.Placed(t, "k", o.Version, c.class, c.table)
			r.Audit(t)
			r.AuditAgenda(t)
			if n := r.Census(t)[row.KindRewrite]; n > 0 {
				t.Errorf("%d keys stay in the queue", n)
			}
		})
	}
}
