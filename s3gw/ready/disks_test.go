package ready

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestDisksCountAsInTheHealthStatus(t *testing.T) {
	readOnly := topology.Disk{State: topology.DiskFailed, LastResort: true}
	mostlyLost := topology.Disk{State: topology.DiskFailed, LastResort: true, MostlyLost: true}
	for name, c := range map[string]struct {
		change        func([]topology.Disk)
		reads, writes bool
	}{
		"a handoff disk is left": {func([]topology.Disk) {}, true, true},
		"a drain has emptied it": {func(d []topology.Disk) { d[6].Drain = true }, true, false},
		"a third was set back":   {func(d []topology.Disk) { d[2].Doubt = 1 }, false, false},
		"a third is read-only":   {func(d []topology.Disk) { d[2] = readOnly }, true, false},
		"a third is mostly lost": {func(d []topology.Disk) { d[2] = mostlyLost }, false, false},
	} {
		m := &topology.Map{Hosts: []topology.Host{{}}, Disks: make([]topology.Disk, 7), Shards: make([]topology.Shard, 1),
			Groups:   []topology.Group{{Disks: []topology.DiskNum{0, 1, 2, 3, 4, 5}}},
			Settings: topology.Settings{Large: ashlar.Code{K: 4, M: 2}, Small: ashlar.Code{K: 1, M: 2}}}
		m.Disks[0].State, m.Disks[1].State = topology.DiskFailed, topology.DiskFailed
		c.change(m.Disks)
		if reads, writes := new(Disks).Suffice(m); reads != c.reads || writes != c.writes {
			t.Errorf("%s: reads %t, writes %t", name, reads, writes)
		}
	}
}
