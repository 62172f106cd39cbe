package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// followAttemptMax bounds one attempt at one replica: the next one may know more.
const followAttemptMax = time.Second

var _ meta.Followers = (*Meta)(nil)

// GetAt implements meta.Calls: it asks the replicas of the shard, each once, the nearest first.
func (m calls) GetAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte, at meta.At) (row meta.Row, seen meta.Seen, err error) {
	const op = "meta: get"
	if err := meta.CheckKey(op, key); err != nil {
		return row, seen, err
	}
	err = m.any(ctx, op, wire.Step{Kind: wire.StepGet, Shard: shard}, opts, at, &seen, func(ctx context.Context, s meta.Calls) (err error) {
		row, seen, err = s.GetAt(ctx, opts, shard, key, at)
		return err
	})
	return row, seen, err
}

// ScanAt implements meta.Calls.
func (m calls) ScanAt(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (page meta.ScanPage, seen meta.Seen, err error) {
	if err := req.Check(); err != nil {
		return page, seen, err
	}
	err = m.any(ctx, "meta: scan", wire.Step{Kind: wire.StepScan, Shard: shard}, opts, at, &seen, func(ctx context.Context, s meta.Calls) (err error) {
		page, seen, err = s.ScanAt(ctx, opts, shard, req, at)
		return err
	})
	return page, seen, err
}

// any calls the shard's replicas until one gives a final answer. What the
// answer's way took is added to its age.
func (m *Meta) any(ctx context.Context, op string, step wire.Step, opts meta.Options, at meta.At, seen *meta.Seen, call func(context.Context, meta.Calls) error) error {
	shard, tm := step.Shard, m.maps()
	if err := checkMapped(op, tm, shard); err != nil {
		return err
	}
	var last error
	for _, host := range m.nearestFirst(tm, shard, opts, at) {
		if err := ctx.Err(); err != nil {
			return ashlar.E(op, fmt.Sprintf("shard=%d", shard), ashlar.Unavailable, errors.Join(err, last))
		}
		begin := time.Now()
		err := m.askReplica(ctx, step, host, call)
		if _, again := retryable(err); !again {
			seen.Age += time.Since(begin)
			return err
		}
		last = err
	}
	return ashlar.E(op, fmt.Sprintf("shard=%d", shard), ashlar.Unavailable, last)
}

// nearestFirst lists the hosts of a shard's replicas: those in this zone, those in other zones, those that have just
// failed a read, and the unreachable ones. Each group is in random order, which spreads the load.
func (m *Meta) nearestFirst(tm *topology.Map, shard ashlar.ShardID, opts meta.Options, at meta.At) []ashlar.HostID {
	var hosts []ashlar.HostID
	replicas := tm.Shards[shard].Replicas
	for _, i := range rand.Perm(len(replicas)) {
		hosts = append(hosts, replicas[i].Host)
	}
	// A fenced read precedes a write, whose commit would be in vain if the row were outdated.
	if i := slices.Index(hosts, m.likelyLeader(tm, shard)); i > 0 && opts.Generation != nil {
		hosts[0], hosts[i] = hosts[i], hosts[0]
	}
	var near, far, failed, unreachable []ashlar.HostID
	zone := m.hosts.Zone()
	for _, host := range hosts {
		switch {
		case !m.isReachable(tm, host):
			unreachable = append(unreachable, host)
		case at.MaxAge != 0 && m.isAvoided(replicaAt{shard, host}): // without its leader, it still has an old state
			failed = append(failed, host)
		case isInZone(tm, host, zone):
			near = append(near, host)
		default:
			far = append(far, host)
		}
	}
	return slices.Concat(near, far, failed, unreachable)
}
