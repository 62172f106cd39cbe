package recovery

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestChoiceOfTheCluster(t *testing.T) {
	a, b := Disk{Cluster: ashlar.ClusterID{0xaa}}, Disk{Cluster: ashlar.ClusterID{0xab}}
	for _, c := range []struct {
		disks  []Disk
		prefix string
		want   Disk // zero: none may be chosen
	}{
		{[]Disk{b, a, a}, "", a},
		{[]Disk{b, a, a}, "ab", b},
		{[]Disk{a, b}, "", Disk{}},
		{[]Disk{a, b}, "a", Disk{}},
		{[]Disk{a, b}, "c", Disk{}},
	} {
		got, err := (&Run{Cluster: c.prefix}).choose(c.disks)
		if err != nil {
			got = ashlar.ClusterID{}
		}
		if got != c.want.Cluster {
			t.Errorf("%d disks, --cluster %q: %v, %v", len(c.disks), c.prefix, got, err)
		}
	}
}

func TestAPositionThatIsBeingFilledNeedsBothDisks(t *testing.T) {
	m := &topology.Map{
		Settings: topology.Settings{Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}},
		Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}, Fills: []topology.Fill{{Position: 1, From: 3}}}},
	}
	for i, name := range []string{"a", "b", "c", "d"} {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i)}, Name: name})
	}
	names, groups := missing(m, map[ashlar.DiskID]bool{{1}: true, {2}: true})
	if !slices.Equal(names, []string{"a", "d"}) || groups != 1 {
		t.Errorf("missing: %q, and %d groups beyond their tolerance", names, groups)
	}
}
