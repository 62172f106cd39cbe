package wire

import (
	"context"

	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// demandsOf returns what a call demands beside its arguments, nil for nothing. Versions 1 and
// 2 ignore it. Every guard holds there, because no partition moves below feature level 3.
func demandsOf(ctx context.Context) *shardspb.Demands {
	g, journaled := meta.GuardOf(ctx), meta.Journaled(ctx)
	generation, bound := meta.GenerationOf(ctx)
	if g.Key == nil && !journaled && !meta.Removal(ctx) && !bound {
		return nil
	}
	d := &shardspb.Demands{Guard: g.Key, GuardExists: g.Exists, Journaled: journaled, Removal: meta.Removal(ctx)}
	if bound {
		d.Generation = new(generation)
	}
	return d
}

func withDemands(ctx context.Context, d *shardspb.Demands) context.Context {
	if len(d.GetGuard()) > 0 {
		ctx = meta.WithGuard(ctx, meta.Guard{Key: d.Guard, Exists: d.GuardExists})
	}
	if d.GetRemoval() {
		ctx = meta.WithRemoval(ctx)
	}
	if d.GetJournaled() {
		ctx = meta.WithJournaled(ctx, true)
	}
	if d != nil && d.Generation != nil {
		ctx = meta.WithGeneration(ctx, *d.Generation)
	}
	return ctx
}
