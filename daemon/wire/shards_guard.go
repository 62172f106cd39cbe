package wire

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// demandsOf returns what a call demands beside its arguments, nil for nothing.
func demandsOf(ctx context.Context) *shardspb.Demands {
	g, journaled := meta.GuardOf(ctx), meta.Journaled(ctx)
	if g.Key == nil && !journaled {
		return nil
	}
	return &shardspb.Demands{Guard: g.Key, GuardExists: g.Exists, Journaled: journaled}
}

func withDemands(ctx context.Context, d *shardspb.Demands) context.Context {
	if len(d.GetGuard()) > 0 {
		ctx = meta.WithGuard(ctx, meta.Guard{Key: d.Guard, Exists: d.GuardExists})
	}
	if d.GetJournaled() {
		ctx = meta.WithJournaled(ctx, true)
	}
	return ctx
}

// checkGuard reads the guard of a call after a host of an older release has ignored it.
func (c *shardsClient) checkGuard(ctx context.Context, shard ashlar.ShardID, at *shardspb.At, checked bool, f *shardspb.Failure) error {
	g := meta.GuardOf(ctx)
	if g.Key == nil || checked || f != nil && ashlar.Kind(f.Kind) != ashlar.NotFound {
		return nil
	}
	switch _, _, err := c.get(meta.WithGuard(ctx, meta.Guard{}), shard, g.Key, at); {
	case err != nil && !ashlar.Is(err, ashlar.NotFound):
		return err
	case (err == nil) != g.Exists:
		return &meta.ConditionError{}
	}
	return nil
}
