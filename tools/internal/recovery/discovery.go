package recovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/ui"
)

const (
	networkBitsMax = 12
	serversAtOnce  = 256
)

// server is an address at which Serve may run. If the operator has named it, a failure there ends the recovery.
type server struct {
	addr  string
	named bool
}

// parseServers expands the networks among some addresses. A large cluster needs them: only k+m of
// its hosts have the cluster map, and nothing says which.
func parseServers(list []string) ([]server, error) {
	var named, others []server
	for _, addr := range list {
		if !strings.Contains(addr, "/") {
			named = append(named, server{addr, true})
			continue
		}
		host, portText, _ := net.SplitHostPort(addr) // what is empty fails below
		network, errNetwork := netip.ParsePrefix(host)
		port, errPort := strconv.ParseUint(portText, 10, 16)
		if errNetwork != nil || errPort != nil || port == 0 {
			return nil, fmt.Errorf("%q is not a network with a port: write it like 10.0.0.0/23:7201 or [fd00::/119]:7201", addr)
		}
		if network.Addr().BitLen()-network.Bits() > networkBitsMax {
			return nil, fmt.Errorf("the network %v has more than %d addresses: name the parts of it that have servers", network, 1<<networkBitsMax)
		}
		for ip := network.Masked().Addr(); network.Contains(ip); ip = ip.Next() {
			others = append(others, server{addr: netip.AddrPortFrom(ip, uint16(port)).String()})
		}
	}
	return append(named, others...), nil
}

func serversOf(m *topology.Map) (all []server) {
	for _, h := range m.Hosts {
		if h.State != topology.HostOut && h.Addr != "" {
			all = append(all, server{addr: h.Addr})
		}
	}
	return all
}

// discovery collects the disks that servers offer.
type discovery struct {
	run      *Run
	asked    map[string]bool
	disks    []Disk
	warnings []string
}

// ask adds the disks of those servers that it has not asked before.
func (d *discovery) ask(parent context.Context, servers []server) error {
	disks, failures := make([][]Disk, len(servers)), make([]error, len(servers))
	g, ctx := errgroup.WithContext(parent)
	g.SetLimit(serversAtOnce)
	var done atomic.Int64
	for i, s := range servers {
		if d.asked[s.addr] {
			done.Add(1)
			continue
		}
		d.asked[s.addr] = true
		g.Go(func() error {
			disks[i], failures[i] = d.run.remote(ctx, s.addr)
			if s.named && failures[i] != nil {
				return failures[i]
			}
			d.run.progress(int(done.Add(1)), len(servers), "%d of %d addresses asked for their disks")
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for i, err := range failures {
		// Where nothing listens, the list of missing disks says enough.
		if op, ok := errors.AsType[*net.OpError](err); err != nil && !(ok && op.Op == "dial") {
			d.warnings = append(d.warnings, ui.Escape(err.Error()))
		}
		for _, disk := range disks[i] {
			disk.discovered = !servers[i].named
			d.disks = append(d.disks, disk)
		}
	}
	return context.Cause(parent)
}
