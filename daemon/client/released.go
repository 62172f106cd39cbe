package client

// The released methods have no parameter for options. They take them from the context, and pass them on
// as an argument.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

// Get implements meta.Store.
func (m *Meta) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return calls{m}.Get(ctx, meta.OptionsOf(ctx), shard, key)
}

// Scan implements meta.Store.
func (m *Meta) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return calls{m}.Scan(ctx, meta.OptionsOf(ctx), shard, req)
}

// Commit implements meta.Store.
func (m *Meta) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return calls{m}.Commit(ctx, meta.OptionsOf(ctx), shard, txn)
}

// GetAt implements meta.Followers.
func (m *Meta) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at meta.At) (meta.Row, meta.Seen, error) {
	return calls{m}.GetAt(ctx, meta.OptionsOf(ctx), shard, key, at)
}

// ScanAt implements meta.Followers.
func (m *Meta) ScanAt(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (meta.ScanPage, meta.Seen, error) {
	return calls{m}.ScanAt(ctx, meta.OptionsOf(ctx), shard, req, at)
}

func (r *relay) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return relayCalls{r}.Get(ctx, meta.OptionsOf(ctx), shard, key)
}

func (r *relay) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return relayCalls{r}.Scan(ctx, meta.OptionsOf(ctx), shard, req)
}

func (r *relay) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return relayCalls{r}.Commit(ctx, meta.OptionsOf(ctx), shard, txn)
}
