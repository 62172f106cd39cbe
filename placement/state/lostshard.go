package state

// A bucket may need a shard that the map lacks. Adding that shard ends SHARDS_MISSING, but the shard is empty, so
// the bucket's partition rejects requests. Only a data check notices that. The map has what is known of it
// (LostShard and PartitionClosed), so that a new leader does not call the cluster HEALTHY either.

import (
	"cmp"
	"strings"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// HearMissingShard is told of the highest shard that the gateways lack in their maps, or of 0. It can be lower than
// before, because a recovery can set the list of buckets back.
func (s *Machine) HearMissingShard(id ashlar.ShardID) {
	// A gateway's map may be behind.
	if m := s.Map(); m.Formed() && int(id) >= len(m.Shards) && id != m.LostShard {
		s.edit().LostShard = id
		s.check.lostFrom, s.urgent = 0, true
	}
}

// lostShardIsListed reports whether the map has the shard again.
func (s *Machine) lostShardIsListed() bool {
	m := s.Map()
	return m.Formed() && m.LostShard != 0 && int(m.LostShard) < len(m.Shards)
}

// checkLostShard asks for a data check when the shard has started, and forgets the shard when that is complete.
func (s *Machine) checkLostShard() {
	c := &s.check
	switch {
	case !s.lostShardIsListed() || int(s.Map().LostShard) >= s.Map().StartedShards():
	case c.lostFrom == 0:
		// The new epoch tells this check from earlier ones, and CheckDue makes the next leader request it too.
		s.edit().CheckDue = true
		c.lostFrom = s.nextEpoch()
		c.after = max(c.after, c.lostFrom)
	case c.last != nil && c.last.Epoch >= c.lostFrom:
		s.edit().LostShard = 0
		c.lostFrom = 0
	}
}

// hearClosedPartition takes the error of the last check. One that has failed for another reason proves nothing.
func (s *Machine) hearClosedPartition(failure string) {
	closed := strings.Contains(failure, health.CheckMisplaced)
	if closed || failure == "" || failure == health.CheckOverflow {
		set(s, func(m *topology.Map) *bool { return &m.PartitionClosed }, closed)
	}
}

// takeLostShard adds what the map on the data disks knows to what an outdated quorum knows.
func (s *Machine) takeLostShard(saved *topology.Map) {
	m := s.edit()
	m.LostShard, s.check.lostFrom = cmp.Or(saved.LostShard, m.LostShard), 0
	m.PartitionClosed = m.PartitionClosed || saved.PartitionClosed
}
