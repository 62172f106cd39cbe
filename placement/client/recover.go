package client

import (
	"context"

	"ashlar"
	"ashlar/placement/topology"
	"ashlar/placement/wire"
)

// ContinueShard makes one replica the only one of a shard that has no majority. Run names the
// recovery. It is Denied if the shard needs none. Asking again is safe.
func (c *Client) ContinueShard(ctx context.Context, shard ashlar.ShardID, run ashlar.ID, survivor ashlar.ReplicaID) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Shard: uint32(shard), Run: run[:], Survivor: uint64(survivor)})
}

// ContinueFrom is ContinueShard with two more choices. A survivor with a host is one that the shard's list
// does not name. If blind is set, a newer replica or journal that appears later stops the shard again.
func (c *Client) ContinueFrom(ctx context.Context, shard ashlar.ShardID, run ashlar.ID, survivor topology.Replica, blind bool) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Shard: uint32(shard), Run: run[:], Survivor: uint64(survivor.ID), SurvivorHost: uint32(survivor.Host), Blind: blind})
}

// ImportShard gives a shard that has no majority empty replicas, which serve only the import of
// run. It is Denied if the shard needs no recovery. Asking again is safe.
func (c *Client) ImportShard(ctx context.Context, shard ashlar.ShardID, run ashlar.ID) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Shard: uint32(shard), Run: run[:]})
}

// Imported lets the shard serve. Asking again is safe.
func (c *Client) Imported(ctx context.Context, shard ashlar.ShardID, run ashlar.ID) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Shard: uint32(shard), Run: run[:], Imported: true})
}

// MarkUnfinished records a recovery that has work left. It is Denied while another one with rows is recorded.
// Asking again is safe.
func (c *Client) MarkUnfinished(ctx context.Context, u topology.Unfinished) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Unfinished: wire.FromUnfinished(u)})
}

// ClearUnfinished removes that record. Asking again is safe.
func (c *Client) ClearUnfinished(ctx context.Context, u topology.Unfinished) (ashlar.Epoch, error) {
	return c.recoverShard(ctx, &wire.RecoverShardRequest{Unfinished: wire.FromUnfinished(u), Finished: true})
}

func (c *Client) recoverShard(ctx context.Context, req *wire.RecoverShardRequest) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: recover shard", member.RecoverShard, req)
}

// Adopt makes an empty quorum continue with the map of a cluster whose shards are intact. A
// quorum with other hosts is Denied. Asking again is safe.
func (c *Client) Adopt(ctx context.Context, saved *topology.Map) (ashlar.Epoch, error) {
	return hostCommand(ctx, c, "placement: adopt map", member.AdoptMap, &wire.AdoptMapRequest{Map: wire.FromMap(saved)})
}
