package peer

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Network is an address or a network, as a configuration writes it: 10.0.0.7 or
// 10.1.0.0/16.
type Network struct{ prefix netip.Prefix }

// Proxies are the networks of the proxies that are trusted. Nil trusts nobody.
type Proxies []Network

// ParseNetwork reads an address or a network.
func ParseNetwork(text string) (Network, error) {
	bad := func() (Network, error) {
		return Network{}, fmt.Errorf("%q is no proxy's address: want an IP address such as 10.0.0.7, or a network such as 10.1.0.0/16 or fd00::/8", text)
	}
	if !strings.Contains(text, "/") {
		a, err := netip.ParseAddr(text)
		if err != nil || a.Zone() != "" {
			return bad()
		}
		a = a.Unmap()
		return Network{netip.PrefixFrom(a, a.BitLen())}, nil
	}
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return bad()
	}
	if a := p.Addr(); a.Is4In6() {
		if p.Bits() < 96 {
			return bad()
		}
		p = netip.PrefixFrom(a.Unmap(), p.Bits()-96)
	}
	return Network{p.Masked()}, nil
}

// ParseProxies reads a list.
func ParseProxies(list []string) (Proxies, error) {
	var all Proxies
	for _, text := range list {
		n, err := ParseNetwork(text)
		if err != nil {
			return nil, err
		}
		all = append(all, n)
	}
	return all, nil
}

// String returns what ParseNetwork reads.
func (n Network) String() string {
	if n.prefix.IsSingleIP() {
		return n.prefix.Addr().String()
	}
	return n.prefix.String()
}

// MarshalText implements encoding.TextMarshaler.
func (n Network) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Network) UnmarshalText(text []byte) (err error) {
	*n, err = ParseNetwork(string(text))
	return err
}

// Everybody reports whether a network of the list holds every address, so that every
// client can say that it is somebody else.
func (p Proxies) Everybody() bool {
	return slices.ContainsFunc(p, func(n Network) bool { return n.prefix.Bits() == 0 })
}

// Trust reports whether a proxy at the address is trusted to report its clients.
func (p Proxies) Trust(a netip.Addr) bool {
	a = plain(a)
	return slices.ContainsFunc(p, func(n Network) bool { return n.prefix.Contains(a) })
}
