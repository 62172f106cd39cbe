package wire

import (
	"context"
	"strconv"

	"google.golang.org/grpc/metadata"

	"ashlar"
	"ashlar/daemon/meta"
)

// relayHeader names the host that a call is meant for.
const relayHeader = "ashlar-relay"

type relayKey struct{}

// BindRelay returns a view of one host that asks it to pass each Get, Scan and Commit on to another
// host, which the caller cannot reach.
func BindRelay(via Shards, to ashlar.HostID) Shards {
	calls := relayedCalls{meta.CallsOf(via), to}
	return &relayedShards{meta.PlainOf(calls), unrelayed{via}, calls}
}

// unrelayed has the other calls of Shards, which no host passes on. At its depth, the methods of Plain take precedence.
type unrelayed struct{ Shards }

type relayedShards struct {
	meta.Plain
	unrelayed
	calls relayedCalls
}

func (s *relayedShards) Calls() (meta.Store, meta.Calls) { return s, s.calls }

type relayedCalls struct {
	meta.Calls
	to ashlar.HostID
}

func (c relayedCalls) Get(ctx context.Context, opts meta.Options, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return c.Calls.Get(WithRelay(ctx, c.to), opts, shard, key)
}

func (c relayedCalls) Scan(ctx context.Context, opts meta.Options, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return c.Calls.Scan(WithRelay(ctx, c.to), opts, shard, req)
}

func (c relayedCalls) Commit(ctx context.Context, opts meta.Options, shard ashlar.ShardID, txn *meta.Txn) error {
	return c.Calls.Commit(WithRelay(ctx, c.to), opts, shard, txn)
}

// WithRelay is BindRelay for all calls under the returned context.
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
