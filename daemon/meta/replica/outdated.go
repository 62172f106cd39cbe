package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
)

// If a majority of a shard is rolled back together, no replica remembers that the others were
// further. The map does: it has an index that was committed. A replica whose log ends before
// that never leads. An intact shard loses nothing by this, because every majority of it has a
// replica with all committed entries.

func (rc *replicaCore) outdated() bool { return rc.store.last < rc.committed }

// commitKnown is false while a new leader has not committed the log that it was elected with. Raft
// lets one that votes alone read at once, but after a crash its commit index is before acknowledged writes.
func (r *replica) commitKnown() bool {
	st := r.core.node.BasicStatus()
	return st.RaftState != raft.StateLeader || st.GetTerm() == r.core.term && r.leading.Load() && st.GetCommit() >= r.core.inherited
}

// barred reports whether a message would let the replica stand for an election that it must not
// win. After a start it waits a while for a map that knows of the run before. A leader that is
// not confirmed tells no follower that it may read.
func (c *core) barred(r *replica, m *raftpb.Message) bool {
	if m.GetType() == raftpb.MsgReadIndex {
		return c.h.unconfirmed(r) || !r.commitKnown()
	}
	if t := m.GetType(); t != raftpb.MsgPreVoteResp && t != raftpb.MsgTimeoutNow {
		return false
	}
	return r.core.outdated() || r.core.ticks < returnTicks && !c.current()
}

// Outdated returns the replicas of this host that know of no leader, and lack entries that the
// map knows as committed.
func (h *Host) Outdated() []ashlar.ReplicaID {
	byID := *h.byID.Load()
	return slices.DeleteFunc(h.Leaderless(), func(id ashlar.ReplicaID) bool { return byID[id] == nil || !byID[id].outdated.Load() })
}
