package placement

import (
	"context"
	"fmt"

	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// AddShards gives the cluster more metadata shards.
func (s *service) AddShards(ctx context.Context, req *wire.AddShardsRequest) (*wire.HostOrderReply, error) {
	return atLeader(ctx, s, "placement: add shards", wire.Maintenance_AddShards_FullMethodName, req, &req.Forwarded, forwardMapTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		text := fmt.Sprintf("metadata shards are added: there are %d", req.GetTotal())
		return hostCommandReply(sched.obeyOperator(ctx, s.record, "", text, func(m *state.Machine) error { return m.AddShards(int(req.GetTotal())) }))
	})
}
