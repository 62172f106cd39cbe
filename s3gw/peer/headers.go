package peer

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// hop is what a proxy reports about the sender from which it got a request.
type hop struct {
	address netip.AddrPort // not valid: the proxy did not know or say it
	named   bool           // it said something for the address, even if that is none
	scheme  string         // empty: it did not say
}

// follow walks back from a trusted proxy, whose address c has, to its client. The TLS in c is that of the
// proxy's client if the PROXY protocol has reported it, and otherwise the proxy's own.
func (p Proxies) follow(c *Client, h http.Header, told bool) {
	hops := hopsOf(h)
	if len(hops) == 0 {
		return
	}
	if !c.Proxy.IsValid() {
		c.Proxy = c.Address
	}
	scheme, i := "", len(hops)-1
	for ; i >= 0; i-- {
		if hops[i].scheme != "" {
			scheme = hops[i].scheme
		}
		if !hops[i].address.IsValid() {
			break
		}
		c.Address, c.Port = plain(hops[i].address.Addr()), hops[i].address.Port()
		if !p.Trust(c.Address) {
			break
		}
	}
	secure := strings.EqualFold(scheme, "https")
	if scheme == "" || told && secure && c.Secure && i == len(hops)-1 {
		return
	}
	c.Secure, c.TLSVersion, c.Cipher = secure, "", ""
}

// hopsOf returns what the headers say, the nearest last.
func hopsOf(h http.Header) []hop {
	addresses, schemes := list(h["X-Forwarded-For"]), list(h["X-Forwarded-Proto"])
	if real := h["X-Real-Ip"]; len(addresses) == 0 && len(real) > 0 {
		addresses = real[len(real)-1:] // it is no list
	}
	if len(addresses) == 0 && len(schemes) == 0 {
		return forwarded(h["Forwarded"])
	}
	hops := pair(addresses, schemes)
	return hops[len(hops)-max(1, len(addresses)):]
}

// pair gives each address its scheme, the nearest last. Some proxies add to a list, and others
// hand on what the first one said, so the first value of the shorter list is repeated.
func pair(addresses, schemes []string) []hop {
	hops := make([]hop, max(len(addresses), len(schemes)))
	for i := range hops {
		if len(addresses) > 0 {
			hops[i].address, hops[i].named = parseAddress(addresses[max(0, len(addresses)-len(hops)+i)]), true
		}
		if len(schemes) > 0 {
			hops[i].scheme = schemes[max(0, len(schemes)-len(hops)+i)]
		}
	}
	return hops
}

// list joins the lines of a header whose values are separated by commas.
func list(lines []string) (all []string) {
	for _, line := range lines {
		for v := range strings.SplitSeq(line, ",") {
			all = append(all, strings.TrimSpace(v))
		}
	}
	return all
}

// parseAddress reads an address, with a port or without; IPv6 may stand in brackets.
func parseAddress(text string) netip.AddrPort {
	text = strings.TrimSpace(text)
	if at, err := netip.ParseAddrPort(text); err == nil {
		return at
	}
	if inside, ok := strings.CutPrefix(text, "["); ok {
		text = strings.TrimSuffix(inside, "]")
	}
	a, err := netip.ParseAddr(text)
	if err != nil {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(a, 0)
}

// forwarded reads the header of RFC 7239. It splits inside quotes too: no address has a
// comma, and a quote that a client left open must not hide what a proxy added behind it.
func forwarded(lines []string) (hops []hop) {
	for _, element := range list(lines) {
		var at hop
		for pair := range strings.SplitSeq(element, ";") {
			name, value, _ := strings.Cut(pair, "=")
			value = strings.Trim(strings.TrimSpace(value), `"`)
			switch strings.ToLower(strings.TrimSpace(name)) {
			case "for":
				at.address, at.named = parseAddress(value), true
			case "proto":
				at.scheme = value
			}
		}
		hops = append(hops, at)
	}
	return hops
}

// Hosts returns what the client of a trusted proxy may have asked for, where the proxy sent
// another host or left out the port. A header can come from the client itself: only a
// signature can say which one it is.
func (p Proxies) Hosts(r *http.Request) (hosts []string) {
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	if in := introductionOf(r.Context()); err != nil || !p.Trust(at.Addr()) || in != nil && in.nameless {
		return nil
	}
	add := func(host string) {
		if host != "" && host != r.Host && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	names, ports := list(r.Header["X-Forwarded-Host"]), list(r.Header["X-Forwarded-Port"])
	names = append(names[:min(1, len(names))], r.Host) // the first proxy is the client's
	for _, name := range names {
		add(name)
		if _, _, err := net.SplitHostPort(name); err != nil && name != "" && len(ports) > 0 {
			add(name + ":" + ports[0])
		}
	}
	return hosts
}

// Relay returns a request that has the same client as r, and none of its other headers. It
// is for a handler of this process that r's handler calls on the client's behalf.
func Relay(r *http.Request) *http.Request {
	next := (&http.Request{Proto: r.Proto, RemoteAddr: r.RemoteAddr, TLS: r.TLS, Header: http.Header{}}).WithContext(r.Context())
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Real-Ip", "Forwarded"} {
		if values := r.Header[name]; values != nil {
			next.Header[name] = values
		}
	}
	return next
}
