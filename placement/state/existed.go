package state

import (
	"slices"

	"ashlar"
	"ashlar/placement/topology"
)

// A shard that has existed.
//
// Replicas without state cannot tell a new shard from one whose state was lost everywhere,
// so the map tells them. A new shard accepts no write until its leader has reported it and
// the map says that it has existed. A shard that an older release created, or leads, does not
// wait for that. It is recorded at the latest when one of its hosts restarts, in the map that
// names the new run: a host starts no replica from an older map.

// recordShard notes that a shard may hold rows.
func (s *Machine) recordShard(i int) {
	if sh := &s.Map().Shards[i]; sh.Existed() && !sh.Starting {
		return
	}
	// The lowest value: if the quorum was restored from an old copy, its list must not
	// outrank one that it has forgotten.
	sh := &s.edit().Shards[i]
	sh.Moved, sh.Starting, s.urgent = max(sh.Moved, 1), false, true
}

// rememberShards records the shards of a host that has restarted, except new ones that have
// never had a leader.
func (s *Machine) rememberShards(host ashlar.HostID) {
	for i := range s.Map().Shards {
		sh := &s.Map().Shards[i]
		_, reported := s.shards[ashlar.ShardID(i)]
		if (reported || !sh.Starting) && slices.ContainsFunc(sh.Replicas, func(r topology.Replica) bool { return r.Host == host }) {
			s.recordShard(i)
		}
	}
}
