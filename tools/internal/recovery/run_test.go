package recovery

import (
	"testing"

	"ashlar"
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
