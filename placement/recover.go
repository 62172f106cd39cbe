package placement

import (
	"context"
	"errors"
	"fmt"
	"time"

	"ashlar"
	"ashlar/placement/state"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// RecoverShard gives a shard without a majority a new start, ends its import, or records an unfinished recovery.
func (s *service) RecoverShard(ctx context.Context, req *wire.RecoverShardRequest) (*wire.HostOrderReply, error) {
	const op = "placement: recover shard"
	return atLeader(ctx, s, op, wire.Maintenance_RecoverShard_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		if req.GetUnfinished() != nil {
			return hostCommandReply(sched.recordUnfinished(ctx, s.record, op, req))
		}
		shard := ashlar.ShardID(req.GetShard())
		run, err := wire.ID(req.GetRun())
		if err != nil || run.IsZero() {
			return nil, ashlar.E(op, "", ashlar.Invalid, errors.New("the recovery has no id"))
		}
		text, do := "is being recovered from the data disks", func(m *state.Machine) error { return m.ImportShard(time.Now(), shard, run) }
		if survivor := ashlar.ReplicaID(req.GetSurvivor()); survivor != 0 && req.GetSurvivorHost() != 0 {
			v := topology.Replica{ID: survivor, Host: ashlar.HostID(req.GetSurvivorHost())}
			text, do = "continues from a replica that the map lacked", func(m *state.Machine) error { return m.ContinueUnlisted(time.Now(), shard, run, v) }
		} else if survivor != 0 {
			text, do = "continues from one replica", func(m *state.Machine) error { return m.ContinueShard(time.Now(), shard, run, survivor) }
		} else if req.GetImported() {
			text, do = "is recovered", func(m *state.Machine) error { return m.Imported(shard, run) }
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", fmt.Sprintf("metadata shard %d %s", shard, text), func(m *state.Machine) error {
			err := do(m)
			if err == nil && req.GetBlind() {
				m.AbandonNothing(shard)
			}
			return err
		}))
	})
}

func (s *scheduler) recordUnfinished(ctx context.Context, record *command, op string, req *wire.RecoverShardRequest) (ashlar.Epoch, error) {
	u, err := wire.ToUnfinished(req.GetUnfinished())
	if err != nil || u.ID.IsZero() {
		return 0, ashlar.E(op, "", ashlar.Invalid, errors.New("the recovery has no id"))
	}
	if req.GetFinished() {
		return s.obeyOperator(ctx, record, "", fmt.Sprintf("the recovery on %q has ended", u.Server), func(m *state.Machine) error {
			m.ClearUnfinished(u.ID)
			return nil
		})
	}
	return s.obeyOperator(ctx, record, "", fmt.Sprintf("a recovery on %q is unfinished", u.Server), func(m *state.Machine) error { return m.MarkUnfinished(u) })
}

// AdoptMap makes an empty quorum continue with a map.
func (s *service) AdoptMap(ctx context.Context, req *wire.AdoptMapRequest) (*wire.HostOrderReply, error) {
	return atLeader(ctx, s, "placement: adopt map", wire.Maintenance_AdoptMap_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		saved, err := wire.ToMap(req.GetMap())
		if err != nil {
			return nil, err
		}
		text := fmt.Sprintf("the quorum continues with the recovered cluster map of epoch %d", saved.Epoch)
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", text, func(m *state.Machine) error { return m.Adopt(time.Now(), saved) }))
	})
}
