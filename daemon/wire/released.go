package wire

// The released methods have no parameter for options. They take them from the context, and pass them on
// as an argument.

import (
	"cmp"
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

func (c *shardsClient) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return shardsCalls{c}.Get(ctx, meta.OptionsOf(ctx), shard, key)
}

func (c *shardsClient) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return shardsCalls{c}.Scan(ctx, meta.OptionsOf(ctx), shard, req)
}

func (c *shardsClient) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return shardsCalls{c}.Commit(ctx, meta.OptionsOf(ctx), shard, txn)
}

func (c *shardsClient) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at meta.At) (meta.Row, meta.Seen, error) {
	return shardsCalls{c}.GetAt(ctx, meta.OptionsOf(ctx), shard, key, at)
}

func (c *shardsClient) ScanAt(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (meta.ScanPage, meta.Seen, error) {
	return shardsCalls{c}.ScanAt(ctx, meta.OptionsOf(ctx), shard, req, at)
}

func (s *relayedShards) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return s.calls().Get(ctx, meta.OptionsOf(ctx), shard, key)
}

func (s *relayedShards) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return s.calls().Scan(ctx, meta.OptionsOf(ctx), shard, req)
}

func (s *relayedShards) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return s.calls().Commit(ctx, meta.OptionsOf(ctx), shard, txn)
}

// WithImport is BindImport for all calls of Shards under the returned context.
func WithImport(ctx context.Context, run ashlar.ID) context.Context {
	o := meta.OptionsOf(ctx)
	o.Import = run
	return withHeaders(meta.WithOptions(ctx, o), o)
}

// ImportOf returns the run that a call imports for, zero for an ordinary one.
func ImportOf(ctx context.Context) (run ashlar.ID) {
	return cmp.Or(meta.OptionsOf(ctx).Import, receivedOptions(ctx, nil).Import)
}

// WithUnjournaled sets meta.Options.Unjournaled for all calls of Shards under the returned context.
func WithUnjournaled(ctx context.Context) context.Context {
	o := meta.OptionsOf(ctx)
	o.Unjournaled = true
	return withHeaders(meta.WithOptions(ctx, o), o)
}

// Unjournaled reports whether a call has meta.Options.Unjournaled.
func Unjournaled(ctx context.Context) bool {
	return meta.OptionsOf(ctx).Unjournaled || receivedOptions(ctx, nil).Unjournaled
}
