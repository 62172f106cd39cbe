package placement

import (
	"context"
	"fmt"

	"ashlar/placement/state"
	"ashlar/placement/wire"
)

// AddShards gives the cluster more metadata shards.
func (s *service) AddShards(ctx context.Context, req *wire.AddShardsRequest) (*wire.HostOrderReply, error) {
	return maintainAtLeader(ctx, s, "placement: add shards", req.GetForwarded(), forwardMapTimeout, func(sched *scheduler) (*wire.HostOrderReply, error) {
		text := fmt.Sprintf("metadata shards are added: there are %d", req.GetTotal())
		return hostOrder(sched.obeyOperator(ctx, "", text, func(m *state.Machine) error { return m.AddShards(int(req.GetTotal())) }))
	}, func(ctx context.Context, leader wire.MaintenanceClient) (*wire.HostOrderReply, error) {
		req.Forwarded = true
		return leader.AddShards(ctx, req)
	})
}
