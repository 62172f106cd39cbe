package state

// A shard that has existed.
//
// Replicas without state cannot tell a new shard from one whose state was lost everywhere,
// so the map tells them. A new shard accepts no write until its leader has reported it and
// the map says that it has existed.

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
