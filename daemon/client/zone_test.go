package client

import (
	"slices"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

func TestZoneOfAGateway(t *testing.T) {
	for name, c := range map[string]struct{ configured, localHost, before, after string }{
		"learned from the socket": {after: "a"},
		"of the named host":       {localHost: "a1", before: "a", after: "a"},
		"configured":              {configured: "b", localHost: "a1", before: "b", after: "b"},
		"no daemon":               {localHost: "none"},
	} {
		n := startNeighbour(t)
		n.m.Hosts[0].Zone = "a"
		n.openSockets(t, n.self())
		h := n.gateway(t, c.localHost).InZone(c.configured)
		before := h.Zone()
		callBothPorts(t, h)
		if before != c.before || h.Zone() != c.after {
			t.Errorf("%s: %q before the first call, %q after it", name, before, h.Zone())
		}
	}
}

func TestZoneFollowsAReplacedDaemon(t *testing.T) {
	m := &topology.Map{Hosts: []topology.Host{{ID: 1, Zone: "a"}, {ID: 2, Zone: "b"}}}
	h := NewHosts(func() *topology.Map { return m })
	h.noteNeighbour(1)
	h.noteNeighbour(2)
	first := h.Zone()
	m = &topology.Map{Hosts: m.Hosts[1:]}
	if first != "a" || h.Zone() != "b" {
		t.Errorf("%q with the first daemon, %q without it", first, h.Zone())
	}
}

func TestCoordinatorIsInTheZoneOfTheRegistry(t *testing.T) {
	m := sixHosts()
	s, hosts := router(m, "")
	s.ReadWith(nil, NewHosts(func() *topology.Map { return m }).InZone("z2"))
	if _, err := s.ReadStripes(t.Context(), wire.ReadRequest{}); err != nil || !slices.Equal(called(hosts), []int{3}) {
		t.Errorf("asked %v: %v", called(hosts), err)
	}
}

func TestOrderOfCoordinators(t *testing.T) {
	copies := ashlar.Extent{Bytes: 1, StripeBytes: 2, SmallMax: 1, Small: ashlar.Code{K: 1, M: 2}}
	coded := ashlar.Extent{Bytes: 2, StripeBytes: 2, SmallMax: 1, Large: ashlar.Code{K: 4, M: 2}}
	for name, c := range map[string]struct {
		zones  string // of the hosts; the caller is in a
		extent ashlar.Extent
		want   []ashlar.HostID
	}{
		"one zone":                    {"aaaaaa", coded, []ashlar.HostID{1, 2, 3}},
		"one attempt in another zone": {"bababa", coded, []ashlar.HostID{2, 4, 1}},
		"a copy in the zone":          {"bcabca", copies, []ashlar.HostID{3, 1, 2}},
		"no copy in the zone":         {"bcdabc", copies, []ashlar.HostID{1, 2, 3}},
	} {
		m := sixHosts()
		for i := range m.Hosts {
			m.Hosts[i].Zone = c.zones[i : i+1]
		}
		s, _ := router(m, "a")
		if _, got, err := s.homes("test", ashlar.BucketID{}, "k", c.extent); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}
