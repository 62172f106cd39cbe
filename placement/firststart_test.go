package placement_test

import (
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"
)

// The engine creates its store, then its log, and then writes the members into the log.
func TestKilledDuringTheFirstStart(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	q := startQuorum(t, 1, newCluster())
	q.kill(0)
	dir := filepath.Join(q.configs[0].Dir, "etcd")
	log, err := wal.OpenForRead(zap.NewNop(), datadir.ToWALDir(dir), &walpb.Snapshot{})
	must(err)
	ids, _, _, err := log.ReadAll()
	must(err)
	log.Close()
	must(os.RemoveAll(datadir.ToWALDir(dir)))
	log, err = wal.Create(zap.NewNop(), datadir.ToWALDir(dir), ids)
	must(err)
	must(log.Close())
	if !q.configs[0].HasState() {
		t.Fatal("a store with a map would be put aside")
	}

	must(os.Remove(datadir.ToBackendFileName(dir)))
	must(backend.NewDefaultBackend(zap.NewNop(), datadir.ToBackendFileName(dir)).Close())
	if q.configs[0].HasState() {
		t.Fatal("a recovery would continue from this member")
	}
	q.start(0)
	await(t, q.members[0].Ready(), "the member is ready")
}
