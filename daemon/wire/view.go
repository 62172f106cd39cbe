package wire

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

// markedStore is a view of a store that marks the context of each call. The methods of meta.Store are
// released, so a context is the only way to tell the host behind them that a call is special.
type markedStore struct {
	store meta.Store
	mark  func(context.Context) context.Context
}

func (s markedStore) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return s.store.Get(s.mark(ctx), shard, key)
}

func (s markedStore) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return s.store.Scan(s.mark(ctx), shard, req)
}

func (s markedStore) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return s.store.Commit(s.mark(ctx), shard, txn)
}
