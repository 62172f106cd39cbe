package health

import (
	"maps"
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// Link says that a service cannot reach some hosts.
type Link struct {
	From Service
	To   []ashlar.HostID
}

// links raises the hosts that the quorum hears and some service cannot reach.
func (r *raiser) links() {
	from := map[string][]string{} // by the name of the host
	for _, l := range r.f.Links {
		for _, id := range l.To {
			if h := r.m.Host(id); h != nil && h.State == topology.HostUp {
				from[h.Name] = append(from[h.Name], l.From.String())
			}
		}
	}
	each(r, LinkDown, slices.Sorted(maps.Keys(from)), func(host string) {
		slices.Sort(from[host])
		r.add(LinkDown, host, "check routes and firewalls between them, for both ports of "+host,
			"%s cannot reach %s, which is up. Requests go through other hosts.", list(slices.Compact(from[host])), host)
	})
}
