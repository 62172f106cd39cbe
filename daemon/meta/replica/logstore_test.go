package replica

import (
	"runtime"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"ashlar"
)

// Not parallel, because it counts what the whole process allocates.
func TestTermDoesNotCopyTheEntry(t *testing.T) {
	const dataBytes, calls = 128 * ashlar.KiB, 1000
	db, _ := openMachine(t, vfs.NewMem())
	defer db.Close()
	s := &logStore{db: db, id: 1, last: 2}
	b := db.NewBatch()
	setEntry(b, s.id, &raftpb.Entry{Index: new(uint64(1)), Term: new(uint64(7)), Data: make([]byte, dataBytes)})
	if err := b.Set(logKey(s.id, 2), make([]byte, 8), nil); err != nil {
		t.Fatal(err)
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		t.Fatal(err)
	}

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range calls {
		if term, err := s.Term(1); term != 7 || err != nil {
			t.Fatalf("term %d, %v; want 7", term, err)
		}
	}
	runtime.ReadMemStats(&after)
	if each := (after.TotalAlloc - before.TotalAlloc) / calls; each > dataBytes/2 {
		t.Errorf("a call allocates %d bytes for an entry of %d", each, dataBytes)
	}
	if term, err := s.Term(2); err == nil {
		t.Errorf("an entry that is cut short has term %d, want an error", term)
	}
}
