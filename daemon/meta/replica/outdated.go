package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
)

// If a majority of a shard's replicas is rolled back together, none of them remembers that the others were
// further. The map does: it records an index that was committed. A replica whose log ends before that index
// never leads. An intact shard loses nothing by this, because each of its majorities includes a replica with
// all committed entries.

func (rc *replicaCore) outdated() bool { return rc.store.last < rc.committed }

// commitKnown is false while a new leader has not committed the log that it was elected with. Raft
// lets one that votes alone read at once, but after a crash its commit index is before acknowledged writes.
func (r *replica) commitKnown() bool {
	st := r.core.node.BasicStatus()
	return st.RaftState != raft.StateLeader || st.GetTerm() == r.core.term && r.leading.Load() && st.GetCommit() >= r.core.inherited
}

// barred reports whether a message must be dropped. A replica that is outdated must not stand for election. Nor
// must one that has just started, until it has a map that knows of its previous run or returnTicks have passed.
// And a leader that is not confirmed must not tell a follower that it may read. Nor may any leader tell one that it
// has not compared with its log: in another history, the same index stands for other rows.
func (c *core) barred(r *replica, m *raftpb.Message) bool {
	if m.GetType() == raftpb.MsgReadIndex {
		return c.h.unconfirmed(r) || !r.commitKnown() || !c.sharesHistory(r, m.GetFrom(), r.core.term)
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
