package wire

import (
	"context"
	"strconv"

	"google.golang.org/grpc/metadata"

	"ashlar"
)

// relayHeader names the host that a call is meant for.
const relayHeader = "ashlar-relay"

type relayKey struct{}

// WithRelay asks whoever gets a Get, Scan or Commit to pass it on to a host that the caller
// cannot reach. A host of an older release responds itself.
func WithRelay(ctx context.Context, to ashlar.HostID) context.Context {
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, relayKey{}, to), relayHeader, strconv.FormatUint(uint64(to), 10))
}

// RelayOf returns the host that a call is meant for, zero for an ordinary call.
func RelayOf(ctx context.Context) ashlar.HostID {
	if to, ok := ctx.Value(relayKey{}).(ashlar.HostID); ok {
		return to
	}
	if v := metadata.ValueFromIncomingContext(ctx, relayHeader); len(v) == 1 {
		if to, err := strconv.ParseUint(v[0], 10, 32); err == nil {
			return ashlar.HostID(to)
		}
	}
	return 0
}
