package peer

import (
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/policy"
)

// hopsMax bounds the hops of one header that policies are evaluated for.
const hopsMax = 8

// unverified returns the senders that the headers name besides c and the trusted proxies. It reads
// all headers, because a proxy writes one and passes on what its client wrote into the others.
// introduced says that the PROXY protocol has named a client.
func (p Proxies) unverified(c Client, h http.Header, introduced bool) (found []policy.Hop) {
	sources := [][]hop{pair(list(h["X-Forwarded-For"]), list(h["X-Forwarded-Proto"])), forwarded(h["Forwarded"]), nil}
	for _, text := range h["X-Real-Ip"] {
		sources[2] = append(sources[2], hop{address: parseAddress(text), named: true})
	}
	named := introduced
	for i, hops := range sources {
		if len(hops) > hopsMax { // proxies append, so a client cannot push its own address out
			sources[i] = append([]hop{{named: true, scheme: "http"}}, hops[len(hops)-hopsMax:]...)
		}
		named = named || slices.ContainsFunc(hops, func(at hop) bool { return at.named })
	}
	own := policy.Hop{Address: c.IP(), Secure: c.Secure, TLSVersion: c.TLSVersion}
	for _, at := range slices.Concat(sources...) {
		from := own
		switch address := plain(at.address.Addr()); {
		case c.Proxy.IsValid() && p.Trust(address):
			continue
		case address.IsValid():
			from.Address = address.String()
		case at.named || !named: // a proxy hides its client
			from.Address = ""
		}
		if at.scheme != "" {
			from.Secure = c.Secure && strings.EqualFold(at.scheme, "https")
			if !from.Secure || !introduced || from.Address != own.Address { // the PROXY protocol reports the client's own TLS
				from.TLSVersion = ""
			}
		}
		if from != own && !slices.Contains(found, from) {
			found = append(found, from)
		}
	}
	return found
}
