package replica

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"ashlar"
	"ashlar/placement/topology"
)

// What a leader knows of the other replicas; "Catching up" in the package comment says
// how it is used.

const (
	// watchTicks is how often a leader looks at the others.
	watchTicks = 5
	// A replica lags if it lacks an entry that was committed lagTicks ago, or has not
	// responded for so long. A new leader gives it firstLookTicks to show where it is.
	lagTicks       = 50
	firstLookTicks = 20
	// startTicks is how long the leader of a new shard waits for the first replicas.
	startTicks = 50
	// stallTicks is how long a snapshot, or the replay of the log behind it, may make no
	// progress.
	stallTicks = 1200
	// The log behind a snapshot that has arrived may grow to heldLogBytes and heldLogFactor
	// times the snapshot. A receiver that needs more is slower than the writes.
	heldLogBytes  = 1 * ashlar.GiB
	heldLogFactor = 4
)

// follower is another replica as the leader sees it. Times are in ticks.
type follower struct {
	// target was the commit index at targetAt. The replica has all that was committed at currentAt.
	target              uint64
	targetAt, currentAt int
	// heardAt is when it last responded. Raft's own record ages by a clock that a quiet shard stops.
	heardAt int
	// catchUp is set from the start of a snapshot until the replica is current.
	catchUp *catchUp
}

// catchUp holds the log for the receiver of a snapshot.
type catchUp struct {
	// index is the last entry that the receiver does not need from the log.
	index      uint64
	progressAt int
	bytes      uint64             // of the snapshot, so far
	cancel     context.CancelFunc // nil once the snapshot has arrived
}

// followed is what a leader reports of the others.
type followed struct {
	lagging []uint64
	started bool
}

func (rc *replicaCore) follower(id uint64) *follower {
	f := rc.followers[id]
	if f == nil {
		f = &follower{target: rc.node.BasicStatus().GetCommit(), targetAt: rc.ticks, currentAt: rc.ticks - lagTicks + firstLookTicks, heardAt: rc.ticks}
		if rc.followers == nil {
			rc.followers = map[uint64]*follower{}
		}
		rc.followers[id] = f
	}
	return f
}

// noteResponse records that a follower has responded to its leader, through Raft or in a beat.
func (rc *replicaCore) noteResponse(id uint64) {
	if f := rc.followers[id]; f != nil {
		f.heardAt = rc.ticks
	}
}

// lags reports whether a follower is behind, or will have been silent for lagTicks before the next look.
func (f *follower) lags(now int) bool {
	return now-f.currentAt > lagTicks || now+watchTicks-f.heardAt > lagTicks
}

// release stops the snapshot, if it is still being sent, and lets the log be cut.
func (f *follower) release() {
	if f.catchUp != nil && f.catchUp.cancel != nil {
		f.catchUp.cancel()
	}
	f.catchUp = nil
}

// forgetFollowers is called when the leadership ends.
func (r *replica) forgetFollowers() {
	for _, f := range r.core.followers {
		f.release()
	}
	r.core.followers = nil
	r.followed.Store(nil)
}

// watchFollowers updates which followers lag, and whether a new shard may begin to serve.
func (c *core) watchFollowers(r *replica) {
	rc := &r.core
	commit := rc.node.BasicStatus().GetCommit()
	seen, silent := &followed{}, false
	var members []uint64
	rc.node.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if id == uint64(r.id) {
			return
		}
		members = append(members, id)
		f := rc.follower(id)
		if pr.RecentActive && pr.Match >= f.target && pr.State != tracker.StateSnapshot {
			f.currentAt, f.target, f.targetAt = f.targetAt, commit, rc.ticks
		}
		c.watchCatchUp(r, id, f, pr.Match)
		if f.catchUp != nil || pr.State == tracker.StateSnapshot || f.lags(rc.ticks) {
			seen.lagging = append(seen.lagging, id)
		}
		silent = silent || pr.Match == 0
	})
	for id, f := range rc.followers {
		if !slices.Contains(members, id) {
			f.release()
			delete(rc.followers, id)
		}
	}
	seen.started = r.conf.Load().learnt && (!silent || rc.leadTicks >= startTicks)
	before := r.followed.Swap(seen)
	if seen.started && (before == nil || !before.started) && r.starting.Load() && c.h.cfg.Started != nil {
		c.h.cfg.Started()
	}
}

// watchCatchUp ends the hold on the log when the receiver is current, or will not become so.
func (c *core) watchCatchUp(r *replica, id uint64, f *follower, match uint64) {
	rc, up := &r.core, f.catchUp
	if up == nil {
		return
	}
	if match > up.index {
		up.index, up.progressAt = match, rc.ticks
	}
	var why string
	switch arrived := up.cancel == nil; {
	case arrived && match >= up.index && match+c.h.cfg.logKeep/2 >= rc.store.last && rc.keepsUp(id):
	case rc.ticks-up.progressAt > stallTicks:
		why = "it makes no progress"
	case rc.ticks-up.progressAt > returnTicks && c.isDown(rc.peers[ashlar.ReplicaID(id)]):
		why = "its host is down"
	case arrived && rc.store.bytes > heldLogBytes+heldLogFactor*up.bytes:
		why = "it is slower than the writes"
	case rc.store.bytes > 2*logKeepBytes && c.h.cfg.Room != nil && c.h.cfg.Room() != nil:
		why = "the state directory is nearly full"
	default:
		return
	}
	if why != "" {
		r.log.Warn("the log is no longer kept for a replica that is catching up", "code", "meta-catch-up-failed", "to", id, "reason", why)
	}
	f.release()
}

func (c *core) isDown(id ashlar.HostID) bool {
	h := c.tm.Host(id)
	return h == nil || h.State != topology.HostUp
}

// keepsUp reports whether a replica has all that was committed a moment ago.
func (rc *replicaCore) keepsUp(id uint64) bool {
	f := rc.followers[id]
	return f != nil && rc.ticks-f.currentAt <= 2*watchTicks
}

// heldFrom returns the last entry that no receiver of a snapshot needs, and whether there is one.
func (rc *replicaCore) heldFrom() (index uint64, held bool) {
	for _, f := range rc.followers {
		if f.catchUp != nil && (!held || f.catchUp.index < index) {
			index, held = f.catchUp.index, true
		}
	}
	return index, held
}
