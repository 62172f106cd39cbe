package replica

// A shard without writes stops the Raft clocks of its replicas. Instead of heartbeats and their responses,
// a host then sends each other host one beat, which lists their common quiet shards with term and index.
//
//  1. A leader whose followers have had its whole log for restTicks names the shard in its beats.
//  2. A follower with the same term, leader and commit index names it in its own next beat.
//  3. Once all have done so, the leader stops its clock.
//  4. It starts the clock again when there is work, or a follower's beats no longer name the shard. It first
//     counts the ticks since it has heard a majority.
//
// A follower's clock only moves when the leader has been silent for longer than ever since the last
// heartbeat. So elections begin, and a leader that is cut off steps down, no later than with heartbeats.
// Since each beat says all again, a restart, a lost message or a stopped replica needs no other handling.
// Reads do not depend on any of this: each is confirmed by a quorum.

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"ashlar"
	"ashlar/daemon/wire"
)

const (
	// restTicks keeps a shard with regular writes out of the beats.
	restTicks = electionTicks
	// silenceTicks is how long a leader waits for a follower's beat. Two hosts do not beat in
	// step, so a response can miss one beat.
	silenceTicks = 2*heartbeatTicks + 1
)

// quietLeader is a leader's part. It is reset when the shard has work.
type quietLeader struct {
	at     wire.Position
	rested int // ticks at this position
	// heard has the tick at which each follower last named the position.
	heard   map[ashlar.ReplicaID]int
	stopped bool
}

// quietFollower is a follower's part. It is reset with Raft's election timer.
type quietFollower struct {
	counted int // ticks that Raft has had
	skip    int // of those, what a beat has cancelled: so many ticks are left out
	respond bool
}

// tickRaft gives Raft a tick unless the shard is quiet, and adds the replica to the host's beat.
func (c *core) tickRaft(r *replica) {
	st, beat := r.core.node.BasicStatus(), c.ticks%heartbeatTicks == 0
	at := wire.Position{Term: st.GetTerm(), Index: st.GetCommit()}
	if st.RaftState == raft.StateLeader {
		c.tickLeader(r, at, beat, st.LeadTransferee == raft.None)
		return
	}
	rc, q := &r.core, &r.core.quietFollower
	if beat && q.respond {
		q.respond = false
		c.postQuiet(r, ashlar.ReplicaID(st.Lead), at)
	}
	if q.skip > 0 {
		q.skip--
		return
	}
	q.counted++
	rc.node.Tick()
}

func (c *core) tickLeader(r *replica, at wire.Position, beat, stays bool) {
	rc, q := &r.core, &r.core.quietLeader
	followers, rests, active := c.resting(r, at)
	rests = rests && stays && q.at == at
	if rests {
		q.rested++
	}
	if beat && rests && active && q.rested >= restTicks {
		for _, id := range followers {
			c.postQuiet(r, id, at)
		}
	}
	silent := func(id ashlar.ReplicaID) bool {
		tick, ok := q.heard[id]
		return !ok || rc.ticks-tick > silenceTicks
	}
	if rests && active && !slices.ContainsFunc(followers, silent) {
		q.stopped = true
		return
	}
	ticks := 1
	if q.stopped {
		// All followers count as active, so this cannot end the leadership before they could respond.
		ticks = min(q.majoritySilence(rc.ticks), silenceTicks) + heartbeatTicks
	}
	if !rests || q.stopped {
		*q = quietLeader{at: at}
	}
	for range ticks {
		rc.node.Tick()
	}
}

// resting reports whether a leader has followers and nothing to send them, and whether Raft counts all as active.
func (c *core) resting(r *replica, at wire.Position) (followers []ashlar.ReplicaID, rests, active bool) {
	rc := &r.core
	// Only a heartbeat repeats a round of reads that was lost.
	if len(rc.reading) > 0 || !r.conf.Load().final() || rc.learn.handed != at.Index {
		return nil, false, false
	}
	rests, active = true, true
	rc.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		rests = rests && pr.Match == at.Index && pr.State == tracker.StateReplicate
		if id != uint64(r.id) {
			followers, active = append(followers, ashlar.ReplicaID(id)), active && pr.RecentActive
		}
	})
	return followers, rests && len(followers) > 0, active
}

// majoritySilence returns the ticks since enough followers were heard to make a majority with the leader.
func (q *quietLeader) majoritySilence(now int) int {
	var ages []int
	for _, tick := range q.heard {
		ages = append(ages, now-tick)
	}
	slices.Sort(ages)
	return ages[(len(ages)-1)/2]
}

func (c *core) postQuiet(r *replica, to ashlar.ReplicaID, at wire.Position) {
	if host := r.core.peers[to]; host != 0 {
		c.post(r, host, wire.RaftMessage{To: to, Quiet: &at})
	}
}

// hearQuiet handles a shard's entry in a beat. One that does not match is ignored, which wakes the leader.
func (c *core) hearQuiet(r *replica, from ashlar.ReplicaID, at wire.Position) {
	rc := &r.core
	switch st := rc.node.BasicStatus(); {
	case at != wire.Position{Term: st.GetTerm(), Index: st.GetCommit()}:
	case st.RaftState == raft.StateFollower && st.Lead == uint64(from):
		rc.quietFollower.skip, rc.quietFollower.respond = rc.quietFollower.counted, true
	case rc.quietLeader.rested < restTicks: // it responds to a beat from before the last write
	case st.RaftState == raft.StateLeader && rc.quietLeader.at == at && slices.Contains(r.conf.Load().conf.GetVoters(), uint64(from)):
		if rc.quietLeader.heard == nil {
			rc.quietLeader.heard = map[ashlar.ReplicaID]int{}
		}
		rc.quietLeader.heard[from] = rc.ticks
		rc.noteResponse(uint64(from))
	}
}

// noteHeartbeat is told of each message before Raft is. Those of a leader restart the election timer.
func (rc *replicaCore) noteHeartbeat(m *raftpb.Message) {
	if t := m.GetType(); (t == raftpb.MsgHeartbeat || t == raftpb.MsgApp || t == raftpb.MsgSnap) && m.GetTerm() >= rc.term {
		rc.quietFollower.counted, rc.quietFollower.skip = 0, 0
	}
}
