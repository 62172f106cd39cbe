package wire

import (
	"context"

	"google.golang.org/grpc/metadata"
)

const unjournaledHeader = "ashlar-unjournaled"

type unjournaledKey struct{}

// WithUnjournaled lets reads of Shards see committed rows that the journal on the data disks lacks.
// It is for callers that neither show the rows to a client nor free what they do not name.
//
// It has no bound view, as imports and relays have. The data check reads through a released interface
// (daemon.References) whose cache it shares with callers that must wait, so only the context of the call
// can tell them apart. Losing the option is safe: the read then waits for the journal.
func WithUnjournaled(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, unjournaledKey{}, true), unjournaledHeader, "1")
}

// Unjournaled reports whether a call was made under WithUnjournaled.
func Unjournaled(ctx context.Context) bool {
	return ctx.Value(unjournaledKey{}) != nil || len(metadata.ValueFromIncomingContext(ctx, unjournaledHeader)) > 0
}
