package placement

import (
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// memberLevel returns the feature level of the member that sent a reply.
func memberLevel(reply *wire.PingReply) topology.Level {
	if !reply.GetChanges() {
		return topology.Level1
	}
	return wire.ToService(reply.GetService()).FeatureLevel()
}

// lowestLevel returns the lowest feature level of the members and of the gateways that they
// serve, and whether every member has reported. An offline member counts with its last report.
func (s *scheduler) lowestLevel() (lowest topology.Level, complete bool) {
	lowest, complete = topology.CurrentLevel(), true
	for _, w := range s.watching() {
		lowest = min(lowest, wire.ToService(w).FeatureLevel())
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
