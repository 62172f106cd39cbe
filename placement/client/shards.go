package client

import (
	"context"
	"fmt"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// AddShards gives the cluster a total number of metadata shards, and returns the epoch that has
// them. Asking again is safe. Errors: Invalid, Denied, Unavailable.
func (c *Client) AddShards(ctx context.Context, total int) (ashlar.Epoch, error) {
	const op = "placement: add shards"
	if total < 1 || total > topology.ShardsMax {
		return 0, ashlar.E(op, "", ashlar.Invalid, fmt.Errorf("%d shards: want 1 to %d", total, topology.ShardsMax))
	}
	return hostCommand(ctx, c, op, member.AddShards, &wire.AddShardsRequest{Total: uint32(total)})
}

// BeginPartitionMoves must succeed before the first bucket partition splits or moves. Asking again
// is safe. Errors: Denied, Unavailable.
func (c *Client) BeginPartitionMoves(ctx context.Context) error {
	_, err := hostCommand(ctx, c, "placement: begin partition moves", member.BeginPartitionMoves, &wire.BeginPartitionMovesRequest{})
	return err
}
