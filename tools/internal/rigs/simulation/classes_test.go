//go:build integration

package simulation

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
)

// TestFormerCodeIsRetired changes the code to a wider and to a narrower one. The journal follows
// at once, and the former code goes with its last object, without a command.
func TestFormerCodeIsRetired(t *testing.T) {
	for _, codes := range [][2]ashlar.Code{{{K: 2, M: 1}, {K: 3, M: 3}}, {{K: 3, M: 3}, {K: 2, M: 1}}} {
		shape, to := threeHosts, codes[1]
		shape.Large = codes[0]
		runJournal(t, shape, func(j *journalRun) {
			for range 10 {
				j.put(j.fork(), nil)
			}
			j.changes(20, 2000)
			if _, err := j.operator.SetClass(j.ctx, state.ClassChange{Name: topology.Standard, Large: to, AcceptLess: true}); err != nil {
				t.Error(err)
			}
			j.disturb()
			j.changes(20, 2000)
			j.pass(time.Minute)
			for _, r := range j.pieces("") {
				if r.Code.M != to.M {
					t.Errorf("after the change to %v the journal has %s in %v", to, r.Owner.Key, r.Code)
				}
			}
			j.compare("after the change", j.journal(j.disks[:to.M]...))

			j.pass(20 * time.Minute)
			if m := j.operator.Map(); len(m.Table(0).Former) != 1 || len(m.Groups[0].Disks) != 6 {
				t.Errorf("with objects of %v: %+v", codes[0], m.Table(0))
			}
			for _, o := range j.model.objects {
				if err := j.delete(o); err != nil {
					t.Error(err)
				}
			}
			j.pass(40 * time.Minute)
			if m := j.operator.Map(); len(m.Tables) > 0 || len(m.Groups[0].Disks) != to.Pieces() {
				t.Errorf("without objects of %v: %+v on %d disks", codes[0], m.Table(0), len(m.Groups[0].Disks))
			}
		})
	}
}
