package client

// Which replica a read asks. A follower in the caller's zone needs one round trip between zones for a linearizable
// read. A leader in another zone needs two: one to reach it, and one from there to a quorum.

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// avoidFor is how long reads prefer other replicas to one that has failed a read.
const avoidFor = 10 * time.Second

// replicaAt names the replica of a shard on a host.
type replicaAt struct {
	shard ashlar.ShardID
	host  ashlar.HostID
}

// read does a linearizable read: at a nearby follower if that saves a round trip, and otherwise at the leader.
func (m *Meta) read(ctx context.Context, op string, opts meta.Options, step wire.Step, call func(context.Context, meta.Calls, meta.Options) error) error {
	if host := m.nearbyFollower(opts, step.Shard); host != 0 {
		err := m.askReplica(ctx, step, host, func(ctx context.Context, s meta.Calls) error {
			return call(ctx, s, opts.With(meta.Options{AnyReplica: true}))
		})
		if isReadResult(err) {
			return err
		}
	}
	return m.do(ctx, op, step, func(ctx context.Context, s meta.Calls) error { return call(ctx, s, opts) })
}

// nearbyFollower returns a host in this zone with a replica of the shard, or 0 if the read should go to the leader.
func (m *Meta) nearbyFollower(opts meta.Options, shard ashlar.ShardID) ashlar.HostID {
	if opts.Journaled || opts.Generation != nil || !opts.Import.IsZero() { // the leader's host decides those
		return 0
	}
	tm, zone := m.maps(), m.hosts.Zone()
	if tm == nil || int(shard) >= len(tm.Shards) || len(tm.Shards[shard].Replicas) < topology.ShardReplicas {
		return 0
	}
	if tm.ReplicasShareMachine(int(shard)) { // only the leader knows how far the journal is
		return 0
	}
	if isInZone(tm, m.likelyLeader(tm, shard), zone) {
		return 0
	}
	for _, r := range tm.Shards[shard].Replicas {
		if isInZone(tm, r.Host, zone) && m.isReachable(tm, r.Host) && !m.isAvoided(replicaAt{shard, r.Host}) {
			return r.Host
		}
	}
	return 0
}

// likelyLeader returns the host that led the shard last, or else the one that the map prefers.
func (m *Meta) likelyLeader(tm *topology.Map, shard ashlar.ShardID) ashlar.HostID {
	m.mu.Lock()
	defer m.mu.Unlock()
	leader, known := m.mu.leaders[shard]
	if replicas := tm.Shards[shard].Replicas; !known && len(replicas) > 0 {
		return replicas[0].Host
	}
	return leader
}

func isInZone(tm *topology.Map, host ashlar.HostID, zone string) bool {
	h := tm.Host(host)
	return zone != "" && h != nil && h.Zone == zone
}

func (m *Meta) isReachable(tm *topology.Map, host ashlar.HostID) bool {
	return isUp(tm, host) && !m.unreachable(host)
}

// isAvoided reports whether the replica has recently failed a read.
func (m *Meta) isAvoided(r replicaAt) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Now().Before(m.mu.avoided[r]) {
		return true
	}
	delete(m.mu.avoided, r)
	return false
}

// askReplica makes one attempt at a replica that need not lead. If that fails, other than by a referral to
// another host, later reads avoid the replica, so that only the first ones wait for it.
func (m *Meta) askReplica(ctx context.Context, step wire.Step, host ashlar.HostID, call func(context.Context, meta.Calls) error) error {
	err := m.attempt(ctx, step, host, host, followAttemptMax, call)
	if !isReadResult(err) && !ashlar.Is(err, ashlar.Stale) && !errors.Is(ctx.Err(), context.Canceled) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mu.avoided[replicaAt{step.Shard, host}] = time.Now().Add(avoidFor)
	}
	return err
}

// isReadResult reports whether a read has shown the rows: it has succeeded, found none, or failed its guard.
func isReadResult(err error) bool {
	_, fenced := errors.AsType[*meta.ConditionError](err)
	return err == nil || fenced || ashlar.Is(err, ashlar.NotFound)
}
