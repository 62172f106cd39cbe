package layout

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// peers is the mean number of disks that a disk shares a group with.
func peers(m *topology.Map) float64 {
	pairs := map[[2]topology.DiskNum]bool{}
	for _, g := range m.Groups {
		for _, a := range g.Disks {
			for _, b := range g.Disks {
				pairs[[2]topology.DiskNum{a, b}] = true
			}
		}
	}
	return float64(len(pairs))/float64(len(m.Disks)) - 1
}

func TestRebalanceSpreadsDoubledGroups(t *testing.T) {
	build := func(bits uint8) *topology.Map {
		m := uniform(3, 4, 4, 10).build(ashlar.Code{K: 8, M: 4}, bits, equal)
		form(t, m)
		return m
	}
	m, fresh := build(7), build(10)
	for range 3 {
		m.Double(m.Epoch)
	}
	before := peers(m)
	for plans := 0; ; plans++ {
		changes, err := Rebalance(Disks(m), tableOf(m))
		if err != nil || plans > 3 {
			t.Fatalf("plan %d: %d changes, %v", plans, len(changes), err)
		}
		if len(changes) == 0 {
			break
		}
		apply(t, m, changes)
	}
	t.Logf("%.0f peers before, %.0f after, %.0f in a new table", before, peers(m), peers(fresh))
	if peers(m) < 0.85*peers(fresh) || len(Check(m)) > 0 || Even(m).Fullest > 1.1 || Twins(len(m.Disks), tableOf(m)) > 0 {
		t.Errorf("%d breaches, %+v", len(Check(m)), Even(m))
	}

	small := uniform(3, 2, 2, 5).build(ashlar.Code{K: 8, M: 4}, 8, equal)
	form(t, small)
	small.Double(small.Epoch)
	if Twins(len(small.Disks), tableOf(small)) > 0 {
		t.Error("data would move although the disks share groups with all others")
	}
}
