package topology

import (
	"slices"

	"ashlar"
)

// RecoveredSince reports whether a shard may have lost rows or request ids since an earlier map.
// A quorum of version 3 set no Generation, but its recovery replaced all replicas.
func (m *Map) RecoveredSince(then *Map, shard ashlar.ShardID) bool {
	if m == then {
		return false
	}
	if m == nil || then == nil || m.Generation != then.Generation || m.Restore.Run != then.Restore.Run ||
		int(shard) >= min(len(m.Shards), len(then.Shards)) {
		return true
	}
	was := then.Shards[shard].All()
	return len(was) > 0 && !slices.ContainsFunc(m.Shards[shard].All(), func(r Replica) bool { return slices.Contains(was, r) })
}
