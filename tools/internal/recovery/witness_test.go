package recovery

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/tools/internal/recovery/journalread"
)

func TestOnlyItsOwnMissingDiskExcusesACopyOfTheWitness(t *testing.T) {
	m := &topology.Map{
		Level: topology.Level6, Hosts: []topology.Host{{ID: 1, Level: topology.Level6}}, Shards: []topology.Shard{{}},
		Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2}, Fills: []topology.Fill{{Position: 1, From: 3}}}},
		Settings: topology.Settings{Large: ashlar.Code{K: 1, M: 2}, Small: ashlar.Code{K: 1, M: 2}},
	}
	for i, name := range []string{"d0", "d1", "d2", "d3", "d4"} {
		m.Disks = append(m.Disks, topology.Disk{ID: ashlar.DiskID{byte(i + 1)}, Name: name, Host: 1})
	}
	for name, c := range map[string]struct {
		copies  []uint8
		missing []string
		exact   bool
	}{
		"all copies":                   {[]uint8{2, 0, 1}, []string{"d4"}, true},
		"its disk is missing":          {[]uint8{0, 1}, []string{"d2"}, true},
		"its previous disk is missing": {[]uint8{0, 2}, []string{"d3"}, true},
		"one copy was deleted":         {[]uint8{0, 1}, nil, false},
		"and another disk is missing":  {[]uint8{0, 1}, []string{"d4"}, false},
		"one copy is on two disks":     {[]uint8{0, 1, 1}, nil, false},
		"no copy":                      {nil, []string{"d0", "d1", "d2"}, false},
	} {
		f := &Findings{Map: m, DisksMissing: c.missing}
		if doubt := f.doubt(&journalread.Shard{Witness: journalread.Witness{Copies: c.copies}}); (doubt == "") != c.exact {
			t.Errorf("%s: the doubt is %q", name, doubt)
		}
	}
}
