package state

import (
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// TestDiskThatCameBackOlderIsInDoubt sets the disk of one host back while the host is down,
// and again while only its daemon restarts, also under a new leader.
func TestDiskThatCameBackOlderIsInDoubt(t *testing.T) {
	now := time.Unix(2e9, 0)
	cfg := Config{
		Cluster: ashlar.ClusterID{1}, Shards: 1, ExpectHosts: 3, ExpectDisks: 3,
		Settings: topology.Settings{Large: ashlar.Code{K: 2, M: 1}, Small: ashlar.Code{K: 1, M: 2}, DownAfter: 3 * time.Second, OutAfter: time.Hour},
	}
	s := New(cfg, nil, now)
	step := func() {
		if s.Pending() != nil {
			s.Written()
		}
	}
	beat := func(host int, boot byte, sequence uint64, checked ashlar.Epoch) {
		t.Helper()
		name := string(rune('a' + host))
		_, err := s.Heartbeat(now, Heartbeat{
			Name: name, Zone: name, Boot: ashlar.BootID{boot, byte(host + 1)}, Full: true, Checked: checked,
			Disks: []Disk{{ID: ashlar.DiskID{byte(host + 1)}, Name: name + "/d1", Bytes: 1 << 30, Sequence: sequence}},
		})
		if err != nil {
			t.Fatal(err)
		}
		step()
	}
	wait := func(d time.Duration, hosts ...int) { // the others are silent
		for end := now.Add(d); now.Before(end); {
			now = now.Add(500 * time.Millisecond)
			for _, h := range hosts {
				beat(h, 1, 100, 1)
			}
			s.Tick(now)
			step()
		}
	}
	doubt := func(when string, want bool) ashlar.Epoch {
		t.Helper()
		d := s.Map().Disks[0]
		if got := d.Doubt != 0; got != want {
			t.Fatalf("%s: in doubt %v, want %v: %+v", when, got, want, d)
		}
		return d.Doubt
	}
	for h := range 3 {
		beat(h, 1, 100, 1)
	}
	wait(time.Second, 0, 1, 2)
	doubt("while all is well", false)

	wait(5*time.Second, 1, 2)
	s = New(cfg, s.Map(), now) // a new leader has heard nothing
	beat(0, 2, 101, 1)
	doubt("back with all that it had", false)
	wait(5*time.Second, 1, 2)
	s = New(cfg, s.Map(), now)
	beat(0, 3, 60, 1)
	since := doubt("back with less", true)
	beat(0, 3, 70, since)
	s.Tick(now)
	step()
	doubt("while two hosts have not asked", true)
	beat(1, 1, 100, since)
	beat(2, 1, 100, since)
	s.Tick(now)
	step()
	doubt("after everybody asked", false)

	beat(0, 3, 90, since)
	beat(0, 4, 80, since)
	doubt("its daemon restarted on an older disk", true)
}

func TestLateHeartbeatIsNoSetBack(t *testing.T) {
	for name, c := range map[string]struct {
		after time.Duration
		boot  byte
		doubt bool
	}{
		"delayed in the network":           {time.Second, 1, false},
		"restarted with an older disk":     {time.Second, 2, true},
		"restored with its memory as well": {4 * time.Second, 1, true},
	} {
		now := time.Unix(2e9, 0)
		s := New(Config{Cluster: ashlar.ClusterID{1}, ExpectHosts: 3, Settings: topology.Settings{DownAfter: 3 * time.Second}}, nil, now)
		beat := func(at time.Time, boot byte, number uint64) {
			a, err := s.Heartbeat(at, Heartbeat{
				Name: "a", Zone: "a", Boot: ashlar.BootID{boot}, Number: number, Full: true,
				Disks: []Disk{{ID: ashlar.DiskID{1}, Name: "a/d1", Bytes: 1 << 30, Sequence: 10 * number}},
			})
			if err != nil || a.Host == 0 {
				t.Fatalf("%s: %+v, %v", name, a, err)
			}
		}
		beat(now, 1, 9)
		beat(now.Add(c.after), c.boot, 8)
		if got := s.Map().Disks[0].Doubt != 0; got != c.doubt {
			t.Errorf("%s: in doubt %v, want %v", name, got, c.doubt)
		}
	}
}
