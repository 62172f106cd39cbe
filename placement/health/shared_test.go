package health

import (
	"fmt"
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

// survivesWithout reports whether all groups and shards are available without the hosts for which lost holds.
func survivesWithout(m *topology.Map, f Facts, lost func(host int) bool) bool {
	m = m.Clone()
	for i := range m.Hosts {
		if lost(i) {
			down(m, i)
		}
	}
	return count(m, f).reads.Disks >= 0
}

// Every assignment of hosts to three machines is compared with the loss of each machine.
func TestHostsOnOneMachineCountAsOne(t *testing.T) {
	for _, hosts := range []int{3, 4} {
		m := cluster(t, 1, hosts, 1, ashlar.Code{K: 1, M: 2})
		for assignment := range 1 << (2 * hosts) {
			f := facts("p2")
			machineOf := func(host int) int { return assignment >> (2 * host) & 3 } // 0: not configured
			for i, h := range m.Hosts {
				f.Services = append(f.Services, Service{Role: "storage", Name: h.Name, Machine: []string{"", "a", "b", "c"}[machineOf(i)]})
			}
			survives := !slices.ContainsFunc([]int{1, 2, 3}, func(machine int) bool {
				return !survivesWithout(m, f, func(host int) bool { return machineOf(host) == machine })
			})
			st := Judge(m, f)
			if st.Reads.Hosts != one(survives) || (st.Verdict == Healthy) != survives || st.raises(HostsShareMachine) == survives {
				t.Fatalf("%+v: survives a machine: %t\n%s", f.Services, survives, rendered(t, st))
			}
		}
	}
}

func TestDiskOnTheStateVolumeTakesItsReplicas(t *testing.T) {
	for _, c := range []struct{ hosts, sharing, want int }{
		{3, 0, 2}, {3, 1, 2}, {3, 2, 1}, {3, 3, 1}, {1, 1, 2},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			m, f := cluster(t, 3, 1, 1, ashlar.Code{K: 1, M: 2}), facts("p2")
			if c.hosts == 1 {
				m.Hosts, m.Shards = m.Hosts[:1], []topology.Shard{{Replicas: []topology.Replica{{ID: 1, Host: 1}}}}
				m.Disks[1].Host, m.Disks[2].Host = 1, 1
			}
			for n := range c.sharing {
				f.Disks[topology.DiskNum(n)] = DiskFacts{Drive: Drive{SharesStateVolume: true}}
			}
			if st := Judge(m, f); st.Reads.Disks != c.want || st.Classes[0].Reads.Disks != c.want || st.PiecesSurviveDisks != 2 || st.Verdict != Healthy {
				t.Errorf("want any %d disks:\n%s", c.want, rendered(t, st))
			}
			if got := Judge(m, f).Classes[0].PiecesSurviveDisks; got != 2 {
				t.Errorf("the pieces of the class survive %d disks", got)
			}
		})
	}
}
