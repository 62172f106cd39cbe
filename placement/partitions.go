package placement

import (
	"context"

	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// BeginPartitionMoves closes the cluster to releases that cannot read a partition that has moved.
func (s *service) BeginPartitionMoves(ctx context.Context, req *wire.BeginPartitionMovesRequest) (*wire.HostOrderReply, error) {
	const op = "placement: begin partition moves"
	return atLeader(ctx, s, op, wire.Maintenance_BeginPartitionMoves_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		if m := sched.view.Load().m; m.PartitionsMoved {
			return hostCommandReply(m.Epoch, nil)
		}
		if err := sched.requireRelease(op); err != nil {
			return hostCommandReply(0, err)
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", "the first bucket partition splits or moves: versions 1 and 2 can no longer run", (*state.Machine).BeginPartitionMoves))
	})
}
