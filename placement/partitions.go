package placement

import (
	"context"

	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// BeginPartitionMoves records that partitions may have moved, which a recovery must know.
func (s *service) BeginPartitionMoves(ctx context.Context, req *wire.BeginPartitionMovesRequest) (*wire.HostOrderReply, error) {
	const op = "placement: begin partition moves"
	return atLeader(ctx, s, op, wire.Maintenance_BeginPartitionMoves_FullMethodName, req, &req.Forwarded, forwardTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		if m := sched.view.Load().m; m.PartitionsMoved {
			return hostCommandReply(m.Epoch, nil)
		}
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", "the first bucket partition splits or moves", (*state.Machine).BeginPartitionMoves))
	})
}
