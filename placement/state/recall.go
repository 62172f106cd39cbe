package state

import (
	"slices"
	"time"

	"ashlar"
	"ashlar/placement/topology"
)

// A quorum forgets when it is restored from an older copy of itself. The running hosts remember the
// epochs that they saw, their ids and their replicas, and their heartbeats keep all of these from
// being given out again. The heartbeats do not show the shards' lists of replicas, so those lists are
// left alone in that case.

// forgottenMax bounds how far the memory of a service may be ahead.
const forgottenMax = 1 << 40

// recall makes the epochs and generations continue after the newest that a host has seen.
func (s *Machine) recall(hb Heartbeat) {
	if m := s.Map(); hb.Cluster == m.Cluster && hb.Generation > m.Generation {
		s.raiseGeneration(hb.Generation)
		s.urgent = true
	}
	if s.written != nil && hb.Cluster == s.written.Cluster && hb.Seen > s.written.Epoch {
		s.continueAfter(hb.Seen)
	}
}

// HearUnknownMap makes the epochs continue after that of a gateway's map which is not this quorum's.
// If all hosts went back with the quorum, only the gateways remember it.
func (s *Machine) HearUnknownMap(epoch ashlar.Epoch) {
	if s.written.Formed() && epoch >= s.written.Epoch {
		s.continueAfter(epoch)
	}
}

// continueAfter publishes a map with a later epoch, because a running service follows no other.
func (s *Machine) continueAfter(seen ashlar.Epoch) {
	if seen >= s.least && seen-s.written.Epoch < forgottenMax {
		s.least = seen + 1
		s.edit()
		s.urgent = true
	}
}

// mayHaveGiven reports whether the quorum may have given the host its id and
// forgotten it.
func (s *Machine) mayHaveGiven(hb Heartbeat) bool {
	return hb.Cluster == s.Map().Cluster && uint64(hb.Host) < uint64(s.Map().NextHost)+hostIDGap
}

// readmit adds a host under the id that it was given before the quorum forgot it.
// It returns its position.
func (s *Machine) readmit(now time.Time, hb Heartbeat) int {
	m := s.edit()
	i, _ := slices.BinarySearchFunc(m.Hosts, hb.Host, func(h topology.Host, id ashlar.HostID) int { return int(int64(h.ID) - int64(id)) })
	m.Hosts = slices.Insert(m.Hosts, i, topology.Host{ID: hb.Host, Name: hb.Name, State: topology.HostUp, Since: now.Round(0)})
	m.NextHost = max(m.NextHost, hb.Host+1)
	s.urgent = true
	return i
}

// forgotReplicas reports whether shards have replicas whose ids this map never
// gave out, hosts have shards that it lacks, or the data disks have a newer map.
func (s *Machine) forgotReplicas() bool { return s.forgotMap() || s.leadsForgotten() }

// forgotMap reports whether the quorum lacks what only a newer map can give it.
func (s *Machine) forgotMap() bool {
	if s.older {
		return true
	}
	for _, mem := range s.heard {
		if s.Map().Laid() && mem.shardsHeld > len(s.Map().Shards) {
			return true
		}
	}
	return false
}

// leadsForgotten reports whether the leader of a shard names a replica whose id this map never gave out.
func (s *Machine) leadsForgotten() bool {
	for _, r := range s.shards {
		for _, ids := range [][]ashlar.ReplicaID{r.Voters, r.Learners, r.Outgoing} {
			if len(ids) > 0 && slices.Max(ids) >= s.Map().NextReplica {
				return true
			}
		}
	}
	return false
}

// forgotOnlyReplicas reports whether all shards serve, and the quorum lacks nothing but some of their
// replicas. It can have gone back before the map that named them reached the data disks.
func (s *Machine) forgotOnlyReplicas() bool {
	for i := range s.Map().Shards {
		if !s.led(s.ticked, i) || len(s.shards[ashlar.ShardID(i)].Outgoing) > 0 {
			return false
		}
	}
	return s.compared.done && !s.forgotMap() && s.leadsForgotten()
}

// listForgotten adds the forgotten voters that the hosts have to the lists. Found names them as leaving.
// Other forgotten replicas are erased: if a shard needs one of those for its majority, nothing is done.
func (s *Machine) listForgotten(now time.Time, found *topology.Map) {
	next := s.Map().NextReplica
	added := make([][]topology.Replica, len(s.Map().Shards))
	for i := range added {
		voters := s.shards[ashlar.ShardID(i)].Voters
		if i < len(found.Shards) {
			added[i] = slices.DeleteFunc(slices.Clone(found.Shards[i].Leaving), func(r topology.Replica) bool {
				return r.ID < next || !slices.Contains(voters, r.ID) || s.Map().Host(r.Host) == nil
			})
		}
		erased := -len(added[i])
		for _, id := range voters {
			erased += one(id >= next)
		}
		if erased > 0 && 2*erased >= len(voters) {
			return
		}
	}
	s.skipEpochs(now, s.Map().Epoch) // a leader follows no list that is older than its own
	s.skipReplicaIDs(next + replicaIDGap)
	for i, more := range added {
		if len(more) > 0 {
			s.listVoters(i, more)
		}
	}
	s.keepUnreferenced(now, ashlar.ID(s.Map().Cluster))
}

// listVoters makes a shard's list that of the voters in force: its own that still vote, and some more.
func (s *Machine) listVoters(i int, more []topology.Replica) {
	sh := &s.edit().Shards[i]
	all := slices.Concat(sh.All(), more)
	sh.Replicas, sh.Leaving, sh.Joining = nil, nil, 0
	for _, r := range all {
		if slices.Contains(s.shards[ashlar.ShardID(i)].Voters, r.ID) {
			sh.Replicas = append(sh.Replicas, r)
		} else {
			sh.Leaving = append(sh.Leaving, r)
		}
	}
}

// hearsForgotten reports whether a host has a replica without a leader, whose id this map never gave out.
func (s *Machine) hearsForgotten() bool {
	for _, mem := range s.heard {
		if len(mem.leaderless) > 0 && slices.Max(mem.leaderless) >= s.Map().NextReplica {
			return true
		}
	}
	return false
}

// withholdsReplicaIDs reports whether the next ids may belong to forgotten replicas that are needed. Their
// hosts would erase them. A shard without a leader cannot tell whether it needs one.
func (s *Machine) withholdsReplicaIDs() bool {
	if s.hearsForgotten() {
		for i := range s.Map().Shards {
			if !s.led(s.ticked, i) {
				return true
			}
		}
	}
	return s.forgotReplicas()
}

// retireForgotten is called while no shard needs a forgotten replica. Such a replica may still be all that
// is left of a newer history, and its host compares it with the shard only once the map has passed its id.
func (s *Machine) retireForgotten() {
	if s.hearsForgotten() {
		s.skipReplicaIDs(s.Map().NextReplica + replicaIDGap)
	}
}

// needsForgotten reports whether a shard has no majority without the voters that the quorum has forgotten.
func (s *Machine) needsForgotten(shard ashlar.ShardID) bool {
	voters, forgotten := s.shards[shard].Voters, 0
	for _, id := range voters {
		if id >= s.Map().NextReplica {
			forgotten++
		}
	}
	return forgotten > 0 && 2*forgotten >= len(voters)
}

// lostForgotten reports whether all hosts have said, since a shard's last report, that they have no forgotten
// replica of it. The end of the reports proves nothing: a leader sends none once its host follows a map that
// lacks it. While a newer map is known to exist, this one may lack hosts too.
func (s *Machine) lostForgotten(shard ashlar.ShardID) bool {
	mayHave := func(h topology.Host) bool {
		mem := s.heard[h.ID]
		switch {
		case h.Lost:
			return false
		case mem == nil || mem.replicasBelow == 0 || !mem.at.After(s.shards[shard].at):
			return true
		}
		return mem.shardsHeld > int(shard) && mem.replicasBelow > s.Map().NextReplica
	}
	return !s.forgotMap() && !slices.ContainsFunc(s.Map().Hosts, mayHave)
}

// skipReplicaIDs continues the ids at next. Hosts then erase the replicas below it that the quorum has
// forgotten. So the lists of their shards count as new: a leader follows none that is older than its voters.
func (s *Machine) skipReplicaIDs(next ashlar.ReplicaID) {
	m := s.edit()
	forgotten := func(id ashlar.ReplicaID) bool { return id >= m.NextReplica && id < next }
	for i := range m.Shards {
		if r := s.shards[ashlar.ShardID(i)]; slices.ContainsFunc(slices.Concat(r.Voters, r.Learners, r.Outgoing), forgotten) {
			m.Shards[i].Moved = s.nextEpoch()
		}
	}
	m.NextReplica = max(m.NextReplica, next)
}
