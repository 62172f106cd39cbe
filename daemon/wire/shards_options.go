package wire

import (
	"context"

	"google.golang.org/grpc/metadata"

	"ashlar/daemon/meta"
	"ashlar/daemon/wire/shardspb"
)

// Two options travel as gRPC headers, and the others in the message.
const (
	importHeader      = "ashlar-import-bin"
	unjournaledHeader = "ashlar-unjournaled"
)

// withHeaders returns the context from which gRPC takes the headers of one call.
func withHeaders(ctx context.Context, o meta.Options) context.Context {
	if o.Import.IsZero() && !o.Unjournaled {
		return ctx
	}
	headers, ok := metadata.FromOutgoingContext(ctx) // a copy
	if !ok {
		headers = metadata.MD{}
	}
	if !o.Import.IsZero() {
		headers.Set(importHeader, string(o.Import[:]))
	}
	if o.Unjournaled {
		headers.Set(unjournaledHeader, "1")
	}
	return metadata.NewOutgoingContext(ctx, headers)
}

// receivedOptions decodes the options of a call from its gRPC headers and its message.
func receivedOptions(ctx context.Context, d *shardspb.Demands) meta.Options {
	o := optionsFromPB(d)
	if v := metadata.ValueFromIncomingContext(ctx, importHeader); len(v) == 1 && len(v[0]) == len(o.Import) {
		copy(o.Import[:], v[0])
	}
	o.Unjournaled = len(metadata.ValueFromIncomingContext(ctx, unjournaledHeader)) > 0
	return o
}

// optionsToPB returns nil for a call without options.
func optionsToPB(o meta.Options) *shardspb.Demands {
	if o.IsZero() {
		return nil
	}
	return &shardspb.Demands{Guard: o.Guard.Key, GuardExists: o.Guard.Exists, Journaled: o.Journaled, Removal: o.Removal, Generation: o.Generation, AnyReplica: o.AnyReplica, Boots: o.Boots}
}

func optionsFromPB(d *shardspb.Demands) meta.Options {
	if d == nil {
		return meta.Options{}
	}
	o := meta.Options{Removal: d.Removal, Journaled: d.Journaled, Generation: d.Generation, AnyReplica: d.AnyReplica, Boots: d.Boots}
	if len(d.Guard) > 0 {
		o.Guard = meta.Guard{Key: d.Guard, Exists: d.GuardExists}
	}
	return o
}
