package state

import "ashlar"

// lostShard follows a shard that a bucket needs and the map lacks. Adding that shard ends SHARDS_MISSING, but
// the shard is empty, so the bucket's partition rejects requests. Only a data check notices that.
type lostShard struct {
	id ashlar.ShardID // 0 if there is none, and from when the shard has started
	// checkFrom is the epoch with which a complete check has to begin, once the shard has started.
	checkFrom ashlar.Epoch
}

// HearMissingShard is told of the shard that a gateway lacks in its map, or of 0.
func (s *Machine) HearMissingShard(id ashlar.ShardID) {
	if m := s.Map(); m.Formed() && int(id) >= len(m.Shards) { // the gateway's map may be behind
		s.missing.id = max(s.missing.id, id)
	}
}

func (s *Machine) lostShardIsListed() bool {
	return s.missing.id != 0 && int(s.missing.id) < len(s.Map().Shards)
}

// checkLostShard asks for a data check when the shard has started.
func (s *Machine) checkLostShard() {
	if !s.lostShardIsListed() || int(s.missing.id) >= s.Map().StartedShards() {
		return
	}
	// The new epoch tells this check from earlier ones, and CheckDue makes a new leader request it too.
	s.edit().CheckDue = true
	s.missing = lostShard{checkFrom: s.nextEpoch()}
	s.check.after = max(s.check.after, s.missing.checkFrom)
}

// lostShardIsUnchecked reports whether the map has the shard again, and no complete check has begun since its start.
func (s *Machine) lostShardIsUnchecked() bool {
	return s.lostShardIsListed() || s.check.last != nil && s.check.last.Epoch < s.missing.checkFrom
}
