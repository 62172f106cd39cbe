package placement

import (
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.uber.org/zap"
)

// neverBegan reports whether the engine ended between creating its log and the first write to
// it. Such a log names no members, so the engine would wait for a leader for ever. A log that is
// empty beside a store with keys is damaged instead.
func neverBegan(cfg *Config) bool {
	dir := engineDir(cfg)
	state, err := wal.Verify(zap.NewNop(), datadir.ToWALDir(dir), &walpb.Snapshot{})
	if err != nil || !raft.IsEmptyHardState(state) {
		return false
	}
	db, err := bbolt.Open(datadir.ToBackendFileName(dir), 0, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		return false
	}
	defer db.Close()
	empty := false
	_ = db.View(func(tx *bbolt.Tx) error { // if it fails, the state is kept
		keys := tx.Bucket(schema.Key.Name())
		empty = keys == nil || keys.Stats().KeyN == 0
		return nil
	})
	return empty
}
