package layout

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestMendFirstStopsAtOneGroup(t *testing.T) {
	m := uniform(3, 2, 2, 4).build(ashlar.Code{K: 8, M: 4}, 6, equal)
	form(t, m)
	if changes, err := MendFirst(Disks(m), tableOf(m), nil); err != nil || len(changes) > 0 {
		t.Fatalf("a table without violations gets the changes %v, error %v", changes, err)
	}
	all := Disks(m)
	for h := range 4 { // the first zone
		m.Hosts[h].State = topology.HostOut
	}
	changes, err := Vacate(Disks(m), tableOf(m))
	if err != nil {
		t.Fatal(err)
	}
	apply(t, m, changes)

	const first = 5
	changes, err = MendFirst(all, tableOf(m), func(g ashlar.GroupID, _ int) bool { return g < first })
	if err != nil || len(changes) == 0 {
		t.Fatalf("%d changes, error %v", len(changes), err)
	}
	for _, c := range changes {
		if c.Group != first {
			t.Fatalf("group %d changes, want only group %d", c.Group, first)
		}
	}
}
