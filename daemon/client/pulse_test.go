package client

import (
	"slices"
	"testing"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

func TestALaggingHostIsAskedLastAndGetsAnotherChance(t *testing.T) {
	now := time.Now()
	p := pulses{hosts: map[ashlar.HostID]*pulse{}}
	note := func(bad, timely int) {
		for range timely {
			p.note(1, true, now)
		}
		for range bad {
			p.note(1, false, now)
		}
	}
	note(1, 0)
	if p.lags(1, now) {
		t.Error("one bad call is no reason")
	}
	note(2, 0)
	if !p.lags(1, now) {
		t.Error("three bad calls in a row are")
	}
	if now = now.Add(30 * time.Second); p.lags(1, now) {
		t.Error("it gets no other chance")
	}
	note(3, 9)
	if p.lags(1, now) {
		t.Error("a quarter of bad calls is a disk, not a host")
	}

	s, _ := router(sixHosts(), "")
	_, before, err := s.homes("test", ashlar.BucketID{}, "key", ashlar.Extent{})
	if err != nil {
		t.Fatal(err)
	}
	s.Avoid(func(id ashlar.HostID) bool { return id == before[0] })
	_, after, err := s.homes("test", ashlar.BucketID{}, "key", ashlar.Extent{})
	if err != nil {
		t.Fatal(err)
	}
	if len(after) != 3 || slices.Contains(after, before[0]) || after[0] != before[1] {
		t.Errorf("%v, before %v", after, before)
	}
}

func TestOtherHostsServeAGroupThatIsOffline(t *testing.T) {
	m := sixHosts()
	other := m.Hosts[0]
	other.ID = 99
	for i := range m.Hosts {
		m.Hosts[i].State = topology.HostDown
	}
	m.Hosts = append(m.Hosts, other)
	s, _ := router(m, "")
	if _, hosts, err := s.homes("test", ashlar.BucketID{}, "key", ashlar.Extent{}); err != nil || !slices.Equal(hosts, []ashlar.HostID{99}) {
		t.Errorf("hosts %v, error %v", hosts, err)
	}
}
