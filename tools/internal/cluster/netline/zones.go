package netline

import (
	"maps"
	"slices"
	"time"

	"ashlar/tools/dev"
)

// Zones are the lines between all processes of a dev cluster that are in different zones.
type Zones []*Line

// JoinZones adds those lines to a cluster that was started with dev.Options.Isolate. The function returns the
// options for two zones, whose names it gets in ascending order.
func JoinZones(p *dev.Processes, between func(a, b string) Options) (all Zones, _ error) {
	zoneOf := zonesOfProcesses(p)
	names := slices.Sorted(maps.Keys(zoneOf))
	for _, a := range names {
		for _, b := range names {
			if zoneOf[a] >= zoneOf[b] {
				continue
			}
			l, err := Join(p.Network(), a, b, between(zoneOf[a], zoneOf[b]))
			if err != nil {
				all.Close()
				return nil, err
			}
			all = append(all, l)
		}
	}
	return all, nil
}

// zonesOfProcesses puts each gateway beside the host that dev names as its local-host, and deals the placement
// members out to the zones.
func zonesOfProcesses(p *dev.Processes) map[string]string {
	zoneOf, hosts, zones := map[string]string{}, p.Config().Layout(), p.Map().Zones()
	for _, h := range hosts {
		zoneOf[h.Name] = h.Zone
	}
	for i, name := range p.GatewayNames() {
		zoneOf[name] = hosts[i%len(hosts)].Zone
	}
	for i, name := range p.MemberNames() {
		zoneOf[name] = zones[i%len(zones)]
	}
	return zoneOf
}

// SetRoundTrip sets the delay of all lines.
func (z Zones) SetRoundTrip(d time.Duration) {
	for _, l := range z {
		l.Delay.Store(int64(d / 2))
	}
}

// Close removes the lines.
func (z Zones) Close() {
	for _, l := range z {
		l.Close()
	}
}
