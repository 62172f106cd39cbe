package replica

// The released methods have no parameter for options. They take them from the context, and pass them on
// as an argument.

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

func optionsOf(ctx context.Context) meta.Options {
	return meta.OptionsOf(ctx).With(meta.Options{Import: wire.ImportOf(ctx), Unjournaled: wire.Unjournaled(ctx)})
}

// Get implements wire.Shards.
func (h *Host) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return calls{h}.Get(ctx, optionsOf(ctx), shard, key)
}

// Scan implements wire.Shards.
func (h *Host) Scan(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest) (meta.ScanPage, error) {
	return calls{h}.Scan(ctx, optionsOf(ctx), shard, req)
}

// Commit implements wire.Shards.
func (h *Host) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	return calls{h}.Commit(ctx, optionsOf(ctx), shard, txn)
}

// GetAt implements wire.Shards.
func (h *Host) GetAt(ctx context.Context, shard ashlar.ShardID, key []byte, at meta.At) (meta.Row, meta.Seen, error) {
	return calls{h}.GetAt(ctx, optionsOf(ctx), shard, key, at)
}

// ScanAt implements wire.Shards.
func (h *Host) ScanAt(ctx context.Context, shard ashlar.ShardID, req meta.ScanRequest, at meta.At) (meta.ScanPage, meta.Seen, error) {
	return calls{h}.ScanAt(ctx, optionsOf(ctx), shard, req, at)
}

// Backup implements wire.Backups.
func (h *Host) Backup(ctx context.Context, req wire.BackupRequest) (reply wire.BackupReply, err error) {
	return h.backupStep(ctx, optionsOf(ctx), req)
}

// Get is Host.Get that also reads a shard that is not confirmed.
func (t *Tenure) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	return t.getUnconfirmed(ctx, optionsOf(ctx), shard, key)
}

// Note commits a finding of the comparison with the journal, for later leaders.
func (t *Tenure) Note(ctx context.Context, value []byte) error {
	return t.commitNote(ctx, optionsOf(ctx), value)
}

// Await returns nil when the journal has everything up to an index, or the mode is not JournalOn.
// A call that asks for the journal also waits for one to begin, and for space unless it is a removal.
func (t *Tenure) Await(ctx context.Context, index uint64) error {
	return t.awaitRead(ctx, meta.OptionsOf(ctx), index)
}
