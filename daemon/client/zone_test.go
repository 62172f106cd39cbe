package client

import (
	"slices"
	"testing"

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

func TestCoordinatorIsInTheZoneOfTheRegistry(t *testing.T) {
	m := sixHosts()
	s, hosts := router(m, "")
	s.ReadWith(nil, NewHosts(func() *topology.Map { return m }).InZone("z2"))
	if _, err := s.ReadStripes(t.Context(), wire.ReadRequest{}); err != nil || !slices.Equal(called(hosts), []int{3}) {
		t.Errorf("asked %v: %v", called(hosts), err)
	}
}
