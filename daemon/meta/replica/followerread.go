package replica

// A linearizable read at a follower takes one round trip. The follower asks the leader for its commit index
// (follow.go), waits until it has applied that, and reads its own rows.
//
// Raft would have the leader ask a quorum first, to rule out a later leader. But among three voters, the leader
// and the follower that asks are a quorum. So the leader responds at once, with its term, and the follower's Raft
// node drops the response if it has reached a later term. If it accepts it, neither replica was in a later term
// when the read began. A later leader needs the vote of one of them, so it had committed nothing by then. No clock
// is involved. Learners, joint configurations and more than three voters get Raft's round to the quorum.

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
	"ashlar/daemon/meta"
)

const (
	// A follower applies only what its own disk has flushed. It counts as catching up for slowTicks after it has
	// needed more than applyTicks for a commit index, so that one slow disk does not delay all reads in its zone.
	applyTicks = 1
	slowTicks  = 50
)

// readableFollower is readable for a replica that does not lead. It refers to the leader if it would take long,
// or if the response must wait for the journal, whose progress only the leader knows.
func (h *Host) readableFollower(ctx context.Context, opts meta.Options, op string, shard ashlar.ShardID) (*replica, error) {
	r, err := h.following(ctx, opts, op, shard)
	if err != nil {
		return nil, err
	}
	if r.catchingUp.Load() || h.synchronous(opts, r) {
		return nil, r.notLeader()
	}
	if err := h.awaitFollow(ctx, op, r, true); err != nil {
		return nil, err
	}
	if h.synchronous(opts, r) { // the entries that it has just applied may have removed a voter
		return nil, r.notLeader()
	}
	return r, nil
}

// referIfSlow decides whether the replica is catching up, and then sends its hurried callers to the leader.
func (r *replica) referIfSlow() {
	f := &r.core.follow
	if len(f.confirmed) > 0 && r.core.ticks-f.confirmed[0].ticks > applyTicks {
		f.slowUntil = r.core.ticks + slowTicks
	}
	slow := r.core.ticks < f.slowUntil
	r.catchingUp.Store(slow)
	if !slow {
		return
	}
	for i := range f.confirmed {
		var patient []followWaiter
		for _, w := range f.confirmed[i].waiting {
			if w.hurried {
				w.ch <- r.notLeader()
			} else {
				patient = append(patient, w)
			}
		}
		f.confirmed[i].waiting = patient
	}
}

// tellCommit responds to a follower's request for the commit index if the two are a quorum, and reports whether
// it has. The request has passed barred.
func (c *core) tellCommit(r *replica, request *raftpb.Message) bool {
	st := r.core.node.BasicStatus()
	if st.RaftState != raft.StateLeader || !pairIsQuorum(r.conf.Load().conf, uint64(r.id), request.GetFrom()) {
		return false
	}
	c.send(r, &raftpb.Message{
		Type: raftpb.MsgReadIndexResp.Enum(), From: new(uint64(r.id)), To: new(request.GetFrom()),
		Term: new(st.GetTerm()), Index: new(st.GetCommit()), Entries: request.GetEntries(),
	})
	return true
}

// pairIsQuorum reports whether every majority of a configuration includes one of two different replicas.
func pairIsQuorum(conf *raftpb.ConfState, a, b uint64) bool {
	voters := conf.GetVoters()
	return len(conf.GetVotersOutgoing()) == 0 && len(voters) <= 3 && slices.Contains(voters, a) && slices.Contains(voters, b)
}
