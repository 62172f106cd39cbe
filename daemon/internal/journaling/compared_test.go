package journaling

import (
	"context"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/placement/topology"
)

type oneRow struct {
	meta.Store
	meta.Put
}

func (s oneRow) Get(context.Context, ashlar.ShardID, []byte) (meta.Row, error) {
	return meta.Row{Value: s.Value}, nil
}

func TestAPartThatReturnsIsNotComparedYet(t *testing.T) {
	for name, test := range map[string]struct {
		change   func(*topology.Map)
		compared bool
	}{
		"nothing":          {func(*topology.Map) {}, true},
		"a disk":           {func(m *topology.Map) { m.Disks[0].Since = time.Now() }, false},
		"a read-only disk": {func(m *topology.Map) { m.Disks[1].LastResort = true }, false},
		"the host":         {func(m *topology.Map) { m.Hosts[0].Since = time.Now() }, false},
		"still offline":    {func(m *topology.Map) { m.Hosts[0].State = topology.HostDown }, true},
	} {
		m := &topology.Map{Level: topology.Level6, Hosts: []topology.Host{{ID: 1}}, Disks: []topology.Disk{{Host: 1}, {Host: 1, State: topology.DiskFailed}}}
		store := oneRow{Put: comparedRow(m, &m.Hosts[0])}
		test.change(m)
		if err := Compared(t.Context(), store, m); (err == nil) != test.compared {
			t.Errorf("%s: %v", name, err)
		}
	}
}
