package level

import (
	"context"
	"testing"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

type checker struct {
	wire.Pieces
	err   error
	calls int
}

func (c *checker) CheckStripes(context.Context, []byte) ([]byte, error) {
	c.calls++
	return []byte(Reply), c.err
}

func TestLevelOfAHost(t *testing.T) {
	fails := func(k ashlar.Kind) error { return ashlar.E("test", "", k, nil) }
	remote := &checker{}
	hosts := Hosts{Dial: func(ashlar.HostID) (wire.Pieces, error) { return remote, nil }}
	for i, c := range []struct {
		name   string
		host   topology.Host
		err    error
		want   topology.Level
		probes int
	}{
		{"in the map", topology.Host{Level: topology.Level4}, fails(ashlar.Denied), topology.Level4, 0},
		{"version 3 or later", topology.Host{}, nil, topology.Level3, 1},
		{"version 2", topology.Host{}, fails(ashlar.Invalid), topology.Level2, 1},
		{"version 2 with internal TLS", topology.Host{}, fails(ashlar.Denied), topology.Level2, 1},
		{"silent", topology.Host{}, fails(ashlar.Unavailable), 0, 2},
		{"offline", topology.Host{State: topology.HostDown}, nil, 0, 0},
	} {
		*remote, c.host.Boot = checker{err: c.err}, ashlar.BootID{byte(i)} // one host, started again
		for range 2 {
			if got := hosts.Of(t.Context(), &c.host); got != c.want {
				t.Errorf("%s: level %d, want %d", c.name, got, c.want)
			}
		}
		if remote.calls != c.probes {
			t.Errorf("%s: %d probes, want %d", c.name, remote.calls, c.probes)
		}
		if got, want := Lacks(&c.host, topology.Level3, c.err), c.want == topology.Level2; got != want {
			t.Errorf("%s: lacks the call: %t", c.name, got)
		}
	}
}
