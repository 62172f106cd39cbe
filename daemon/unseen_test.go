package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/topology"
)

func TestMapsThatMayLackARestore(t *testing.T) {
	var signs restoreSigns
	for name, c := range map[string]struct {
		edit func(*topology.Map)
		want bool
	}{
		"current":              {func(*topology.Map) {}, false},
		"of an earlier run":    {func(m *topology.Map) { m.Hosts[1].Boot = ashlar.BootID{2} }, true},
		"without the host":     {func(m *topology.Map) { m.Hosts = m.Hosts[:1] }, true},
		"one position offline": {func(m *topology.Map) { m.Hosts[0].State, m.Hosts[3].State = topology.HostDown, topology.HostDown }, false},
		"two offline":          {func(m *topology.Map) { m.Hosts[0].State, m.Disks[2].State = topology.HostDown, topology.DiskFailed }, true},
		"two, one in mid-move": {func(m *topology.Map) {
			moveFirst(m)
			m.Hosts[0].State, m.Hosts[2].State = topology.HostDown, topology.HostDown
		}, true},
	} {
		m := fourHosts()
		c.edit(m)
		if signs.unseen(m, 1, ashlar.BootID{1}) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestHeartbeatsShowThatTheMapMayLackARestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var signs restoreSigns
		var heard time.Time
		m, sequences := fourHosts(), setBacks{}
		for i, step := range []struct {
			after     time.Duration
			responded bool // the heartbeat before
			sequence  uint64
			want      bool
		}{
			{0, true, 9, false}, {time.Second, false, 9, true}, {time.Second, true, 9, false},
			{time.Second, true, 5, true}, {time.Second, true, 5, true}, {time.Second, true, 5, true}, {mapLagMax, true, 5, false},
		} {
			time.Sleep(step.after)
			if step.responded {
				heard = time.Now()
			}
			sequences.replay([]placement.Disk{{Sequence: step.sequence}}, heard)
			signs.beat(heard, sequences.replaying())
			if signs.unseen(m, 1, ashlar.BootID{1}) != step.want {
				t.Errorf("heartbeat %d: want %t", i, step.want)
			}
		}
	})
}
