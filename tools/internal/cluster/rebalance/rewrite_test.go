package rebalance

import (
	"fmt"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
)

func TestPlanSuggestsABetterCode(t *testing.T) {
	for _, c := range []struct {
		zones, hosts, disks int
		now, want           string
	}{
		{1, 1, 4, "2+2", ""}, {1, 1, 7, "2+2", "4+2"}, {1, 1, 13, "2+2", "8+4"},
		{1, 2, 12, "2+2", ""}, // it would no longer survive a host
		{3, 3, 4, "2+2", "4+2"}, {3, 3, 4, "4+2", ""}, {3, 6, 3, "4+2", "8+4"},
		{2, 6, 3, "2+2", ""}, // nor a zone
		{3, 30, 9, "8+4", ""}, {3, 30, 9, "10+2", ""}, {3, 30, 9, "6+6", ""},
		{1, 1, 30, "8+4", ""}, {1, 4, 9, "8+4", "12+4"}, {1, 5, 9, "8+4", "16+4"}, {1, 6, 9, "8+4", ""}, // 8+4 survives two of six hosts
		{1, 16, 2, "8+4", "12+4"}, {1, 20, 2, "8+4", "16+4"}, {4, 40, 9, "8+4", "12+4"}, {1, 20, 2, "16+4", ""},
	} {
		m := &topology.Map{}
		m.Settings.Large, _ = ashlar.ParseCode(c.now)
		for n := range c.hosts {
			id := ashlar.HostID(n + 1)
			m.Hosts = append(m.Hosts, topology.Host{ID: id, Name: fmt.Sprint(n), Zone: fmt.Sprint(n % c.zones)})
			for range c.disks {
				m.Disks = append(m.Disks, topology.Disk{Host: id})
			}
		}
		got := ""
		for _, b := range betterCodes(m) {
			got += b.Code.String()
		}
		if got != c.want {
			t.Errorf("%+v: suggests %q", c, got)
		}
	}
}

func TestOneIDNamesRebalancingAndRewrite(t *testing.T) {
	m := &topology.Map{}
	m.SetTable(0, topology.Table{Former: []topology.Former{{}}})
	const rebalancing = "plan-3f9a12bc"
	id := rewrite.PlanID(m)
	converting := id + "c0ffee"
	for _, want := range [][2]string{{rebalancing, ""}, {"", id}, {rebalancing, id}, {"", converting}, {rebalancing, converting}} {
		if moves, rewrites, ok := splitPlan(joinPlans(want[0], want[1]), m); !ok || want != [2]string{moves, rewrites} {
			t.Errorf("%q comes apart as %q and %q, %t", want, moves, rewrites, ok)
		}
	}
	m.Settings.Large.K++
	for _, old := range []string{joinPlans(rebalancing, id), joinPlans(rebalancing, converting), converting} {
		if _, _, ok := splitPlan(old, m); ok {
			t.Errorf("%s is accepted after its class has changed", old)
		}
	}
}
