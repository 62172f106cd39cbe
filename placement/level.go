package placement

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// memberLevel returns the level of the member that sent a reply. It is not 0, although versions 1 to 3 report none.
func memberLevel(reply *wire.PingReply) topology.Level {
	return max(topology.Level(reply.GetService().GetLevel()), 1)
}

// lowestLevel returns the lowest level of the members and of the gateways that they
// serve, and whether every member has reported. An offline member counts with its last report.
func (s *scheduler) lowestLevel() (lowest topology.Level, complete bool) {
	lowest, complete = topology.CurrentLevel(), true
	for _, w := range s.watching() {
		lowest = min(lowest, topology.Level(w.GetLevel()))
	}
	for _, old := range s.rejected() {
		// A rejected gateway serves from its last map, and would write behind the migrations.
		complete = complete && (old.Level >= topology.LevelMin || old.Role == string(wire.RoleStorage))
	}
	for _, level := range s.memberLevels() {
		if level == 0 {
			complete = false
		} else {
			lowest = min(lowest, level)
		}
	}
	return lowest, complete
}

// memberLevels returns what each of the other members last reported, or 0.
func (s *scheduler) memberLevels() map[string]topology.Level {
	s.pings.Lock()
	defer s.pings.Unlock()
	all := map[string]topology.Level{}
	for _, name := range s.m.names() {
		if name != s.m.cfg.Name {
			all[name] = s.pings.levels[name]
		}
	}
	return all
}

// admit rejects a service whose release would misread the map or the metadata, and has the status name it.
// A command has no role, and itself rejects the rows that it cannot read.
func (m *Member) admit(op string, who health.Service, current *topology.Map) error {
	var stored topology.StoredFormats
	if current != nil && who.Role != "" {
		stored = current.Stored
	}
	var why error
	switch {
	case who.Level < topology.LevelMin:
		why = fmt.Errorf("the cluster runs version %d, which cannot run beside a release before version %d: %s",
			topology.CurrentLevel(), topology.LevelMin, topology.UpgradeAdvice)
	case who.Level < who.LevelMin(stored):
		why = fmt.Errorf("version %d would misread the metadata, which has %v: start a newer release", who.Level, stored.OfThisRelease())
	default:
		return nil
	}
	if who.Name != "" {
		m.rejected.add(who)
	}
	return ashlar.E(op, who.Name, ashlar.Denied, why)
}

// admitWatcher is admit for a caller of Watch. Version 1 does not say what it is.
func (m *Member) admitWatcher(ctx context.Context, who *wire.Service, current *topology.Map) error {
	s := wire.ToService(who)
	switch {
	case who == nil:
		s.Name = hostOnly(wire.CallerAddr(ctx))
	case s.Role == "":
		s.Name = "" // a command is no part of the status
	}
	return m.admit("placement: watch", s, current)
}

// electedLevel returns the member that was elected, and its level if it is another one and responds.
func (m *Member) electedLevel(ctx context.Context) (name string, level topology.Level) {
	if name = m.Leader(); name != "" && name != m.cfg.Name {
		if reply := m.pingOnce(ctx, name, pingTimeout); reply != nil {
			level = memberLevel(reply)
		}
	}
	return name, level
}
