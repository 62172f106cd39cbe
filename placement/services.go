package placement

import (
	"net"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
	"ashlar/systemd/metrics"
)

// watchers are the services that follow the map through this member and send no heartbeats: gateways,
// and daemons that wait for space.
type watchers struct {
	sync.Mutex
	all []*wire.Service
}

// describeWatcher adds the epoch of a gateway whose map the quorum may have forgotten. The checksum decides,
// because two histories can have the same epoch.
func (m *Member) describeWatcher(req *wire.WatchRequest) *wire.Service {
	who := req.GetService()
	if who.GetRole() != string(wire.RoleGateway) || m.maps.knows(req.GetSum()) {
		return who
	}
	who = proto.CloneOf(who)
	who.UnknownEpoch = req.GetEpoch() + 1 // a gateway asks for its own map too
	return who
}

// add lists a watcher until gone is called.
func (w *watchers) add(who *wire.Service) (gone func()) {
	if who.GetRole() != string(wire.RoleGateway) && !who.GetWaitsForSpace() {
		return func() {}
	}
	w.Lock()
	defer w.Unlock()
	w.all = append(w.all, who)
	return func() {
		w.Lock()
		defer w.Unlock()
		i := slices.Index(w.all, who)
		w.all = slices.Delete(w.all, i, i+1)
	}
}

func (w *watchers) list() []*wire.Service {
	w.Lock()
	defer w.Unlock()
	return slices.Clone(w.all)
}

// watching returns the watchers of all members that respond.
func (s *scheduler) watching() []*wire.Service {
	all := s.m.watchers.list()
	s.pings.Lock()
	defer s.pings.Unlock()
	for _, reply := range s.pings.reply {
		all = append(all, reply.GetWatchers()...)
	}
	return all
}

// gatewayOnline reports whether a gateway watches a member.
func (s *scheduler) gatewayOnline() bool {
	return slices.ContainsFunc(s.watching(), func(w *wire.Service) bool { return w.GetRole() == string(wire.RoleGateway) })
}

// links adds the links that gateways report as down to those of the hosts.
func (s *scheduler) links(ofHosts []health.Link) []health.Link {
	all := slices.Clone(ofHosts)
	for _, w := range s.watching() {
		if to := wire.ToUnreachable(w); len(to) > 0 {
			all = append(all, health.Link{From: wire.ToService(w), To: to})
		}
	}
	return all
}

func hostOnly(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return addr
}

// self is what the member reports about itself.
func (m *Member) self() health.Service {
	s := health.Service{Role: string(wire.RolePlacement), Name: m.cfg.Name, Version: metrics.Release(m.cfg.Version), Level: topology.CurrentLevel()}
	s.Certificate, s.Authority = m.cfg.identity.Terms()
	s.TLSOptional = m.cfg.identity.Optional()
	s.WaitsForSpace = m.spaceWait.Load() != nil
	return s
}

// services adds the members that respond and the gateways to the hosts.
func (s *scheduler) services(hosts []health.Service) []health.Service {
	all, watching := append(slices.Clone(hosts), s.m.self()), s.m.watchers.list()
	s.pings.Lock()
	for name, reply := range s.pings.reply {
		if reply != nil {
			member := wire.ToService(reply.GetService())
			member.Role, member.Name = string(wire.RolePlacement), name
			all, watching = append(all, member), append(watching, reply.GetWatchers()...)
		}
	}
	s.pings.Unlock()
	for _, w := range watching {
		if one := wire.ToService(w); !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}
