package rewrap

// The released methods of meta.Store have no parameter for options. They take them from the context, and pass
// them on as an argument.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
)

func (h *hold) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return h.calls().Commit(ctx, meta.OptionsOf(ctx), shard, txn)
}
