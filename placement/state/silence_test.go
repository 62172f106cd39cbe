package state

import (
	"testing"

	"ashlar"
	"ashlar/placement/topology"
)

func TestPausesBeforeAnAdoptionAreNoSilence(t *testing.T) {
	r := newShardRig(t, 1)
	r.settle()
	saved, now := r.s.Current().Clone(), r.now
	s := New(Config{Cluster: ashlar.ClusterID{9}, Settings: saved.Settings, ExpectHosts: 3}, nil, now)
	pause := func(n int) {
		for range n {
			now = now.Add(saved.Settings.DownAfter)
			s.Tick(now)
			if s.Pending() != nil {
				s.Written()
			}
		}
	}
	pause(2 * pausesMax)
	if err := s.Adopt(now, saved); err != nil {
		t.Fatal(err)
	}
	pause(pausesMax)
	if s.Map().Hosts[0].State != topology.HostUp {
		t.Errorf("the host is %v before it could be heard", s.Map().Hosts[0].State)
	}
	pause(1)
	if s.Map().Hosts[0].State != topology.HostDown {
		t.Errorf("the silent host is %v", s.Map().Hosts[0].State)
	}
}
