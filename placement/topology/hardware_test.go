package topology

import (
	"slices"
	"testing"
)

func TestReplicasShareMachine(t *testing.T) {
	for name, c := range map[string]struct {
		machines, kernels [4]string
		leaving           []Replica
		want              bool
	}{
		"nothing is known":         {},
		"apart":                    {machines: [4]string{"a", "b", "c"}, kernels: [4]string{"1", "2", "3"}},
		"two on one kernel":        {machines: [4]string{"a", "b", "c"}, kernels: [4]string{"1", "2", "1"}, want: true},
		"two on one named machine": {machines: [4]string{"", "b", "b"}, kernels: [4]string{"1", "2", "3"}, want: true},
		"a host without a replica": {kernels: [4]string{"1", "2", "3", "1"}},
		"a leaving replica":        {kernels: [4]string{"1", "2", "3", "1"}, leaving: []Replica{{9, 4}}, want: true},
		"replaced on its own host": {kernels: [4]string{"1", "2", "3"}, leaving: []Replica{{9, 1}}},
		"a removed host":           {kernels: [4]string{"1", "2", "3"}, leaving: []Replica{{9, 7}}},
	} {
		m := Map{Hosts: []Host{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}, Shards: []Shard{{Replicas: []Replica{{1, 1}, {2, 2}, {3, 3}}, Leaving: c.leaving}}}
		for i := range m.Hosts {
			m.Hosts[i].Machine, m.Hosts[i].Kernel = c.machines[i], c.kernels[i]
		}
		if m.ReplicasShareMachine(0) != c.want || m.ReplicasShareMachine(1) {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestGroupSetFollowsADoubling(t *testing.T) {
	m := &Map{Groups: make([]Group, 8), Settings: Settings{GroupBits: 2}} // two tables
	older, set := m.Clone(), m.GroupSetOf(5, 1, 5)
	m.Double(1)
	set = set.Union(m.GroupSetOf(3, 15)).Union("damaged 99/3 1/255")
	if got := m.GroupsIn(set); !slices.Equal(got, []int{0, 2, 3, 10, 11, 15}) {
		t.Errorf("%q is %v", set, got)
	}
	if got := older.GroupsIn(set); !slices.Equal(got, []int{0, 1, 5, 7}) {
		t.Errorf("%q is %v in the older map", set, got)
	}
}
