package settings

import (
	"errors"
	"fmt"
	"net"
	"net/url"

	"ashlar"
	"ashlar/daemon"
	"ashlar/placement"
	"ashlar/s3gw"
)

// listener is an address that a service listens on, and its configuration key.
type listener struct{ key, addr string }

func listenersOf(cfg any) []listener {
	switch c := cfg.(type) {
	case *placement.Config:
		peer, rpc := listener{"listen-peer", c.ListenPeer}, listener{"listen-rpc", c.ListenRPC}
		if u, err := url.Parse(c.Peers[c.Name]); err == nil && peer.addr == "" {
			peer = listener{"peers", u.Host}
		}
		if rpc.addr == "" {
			rpc = listener{"rpc", c.RPC[c.Name]}
		}
		return []listener{peer, rpc, {"metrics", c.Metrics}}
	case *daemon.Config:
		return []listener{{"listen", c.Listen}, {"listen-rpc", c.ListenRPC}, {"metrics", c.Metrics}}
	case *s3gw.Config:
		return []listener{{"listen", c.Listen}, {"tls-listen", c.TLSListen}, {"metrics-listen", c.MetricsListen}, {"console", c.Console}}
	}
	return nil
}

// HasWrongValue reports whether a service cannot start with the configuration that cfg points to,
// whatever files, addresses and devices the machine has.
func HasWrongValue(cfg any) bool {
	var err error
	switch c := cfg.(type) {
	case *placement.Config:
		err = c.Check()
	case *daemon.Config:
		err = c.Check()
	case *s3gw.Config:
		err = c.CheckValues()
	}
	return err != nil || checkListeners(listenersOf(cfg)) != nil
}

// checkListeners rejects what the kernel would: an address without a port, and two listeners on one port.
func checkListeners(listeners []listener) error {
	var wrong []error
	taken := map[int][]listener{}
	for _, d := range listeners {
		if d.addr == "" {
			continue
		}
		host, service, err := net.SplitHostPort(d.addr)
		port := 0
		if err == nil {
			port, err = net.LookupPort("tcp", service)
		}
		if err != nil {
			wrong = append(wrong, ashlar.E("settings: config", d.key, ashlar.Invalid, fmt.Errorf("%s = %q: want HOST:PORT, such as 10.0.0.1:9000", d.key, d.addr)))
			continue
		}
		for _, other := range taken[port] {
			if port != 0 && (everywhere(host) || everywhere(other.addr) || host == other.addr) {
				wrong = append(wrong, ashlar.E("settings: config", d.key, ashlar.Invalid, fmt.Errorf("%s = %q: the port is that of %s: choose another", d.key, d.addr, other.key)))
				break
			}
		}
		taken[port] = append(taken[port], listener{d.key, host})
	}
	return errors.Join(wrong...)
}

// everywhere reports whether a host means all addresses of the machine.
func everywhere(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
