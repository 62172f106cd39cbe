package layout

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// TestZoneThatReturnsRestoresTheOrder rebuilds a zone in the others, and takes it in again.
func TestZoneThatReturnsRestoresTheOrder(t *testing.T) {
	for _, c := range []struct {
		code                ashlar.Code
		zones, hosts, disks int
	}{
		{ashlar.Code{K: 4, M: 2}, 3, 1, 3}, {ashlar.Code{K: 4, M: 2}, 3, 2, 2}, {ashlar.Code{K: 8, M: 4}, 3, 2, 4},
		{ashlar.Code{K: 3, M: 2}, 3, 1, 3}, {ashlar.Code{K: 4, M: 2}, 4, 1, 3},
	} {
		m := uniform(c.zones, 1, c.hosts, c.disks).build(c.code, 7, equal)
		form(t, m)
		repair := func(state topology.HostState) []Change {
			for i := range m.Hosts {
				if m.Hosts[i].Zone == m.Hosts[0].Zone {
					m.Hosts[i].State = state
				}
			}
			plan := MendExcept
			if state == topology.HostOut {
				plan = VacateExcept
			}
			changes, err := plan(Disks(m), tableOf(m), nil)
			if err != nil {
				t.Fatal(err)
			}
			apply(t, m, changes)
			return changes
		}
		repair(topology.HostOut)
		repair(topology.HostUp)
		if bad := Check(m); len(bad) > 0 {
			t.Errorf("%+v: %d breaches, the first: %v", c, len(bad), bad[0])
		}
		if again := repair(topology.HostUp); len(again) > 0 {
			t.Errorf("%+v: %d more changes", c, len(again))
		}
	}
}

// TestPlanRestoresTheOrder starts from groups that break no other rule.
func TestPlanRestoresTheOrder(t *testing.T) {
	for _, disks := range []int{2, 3} {
		m := uniform(3, 1, 1, disks).build(ashlar.Code{K: 4, M: 2}, 5, equal)
		form(t, m)
		for _, g := range m.Groups {
			g.Disks[1], g.Disks[3] = g.Disks[3], g.Disks[1]
		}
		if len(Check(m)) != len(m.Groups) {
			t.Fatal("the order is not broken")
		}
		if pinned, _ := MendExcept(Disks(m), tableOf(m), func(ashlar.GroupID, int) bool { return true }); len(pinned) > 0 {
			t.Errorf("pinned positions move: %v", pinned)
		}
		changes, err := MendExcept(Disks(m), tableOf(m), nil)
		if err != nil {
			t.Fatal(err)
		}
		apply(t, m, changes)
		if bad := Check(m); len(bad) > 0 || len(changes) != 2*len(m.Groups) {
			t.Errorf("%d disks a host: %d changes leave %v", disks, len(changes), bad)
		}
	}
}
