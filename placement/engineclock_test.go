package placement

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"ashlar/placement/internal/etcdprivate"
)

func TestEngineWorksWithoutItsTimers(t *testing.T) {
	t.Parallel()
	m := lead(t, alone(t))
	put, err := m.cli.Put(t.Context(), "key", "value")
	if err != nil {
		t.Fatal(err)
	}
	applied, deadline := m.etcd.Server.AppliedIndex(), time.Now().Add(etcdprivate.PollEvery/3)
	// Reads of the consistent index see only what is committed to the file.
	for ; ; time.Sleep(10 * time.Millisecond) {
		if stored, _ := schema.ReadConsistentIndex(m.etcd.Server.Backend().ReadTx()); stored >= applied {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the store's file ends at entry %d of %d", stored, applied)
		}
	}
	select {
	case got := <-m.cli.Watch(t.Context(), "key", clientv3.WithRev(put.Header.Revision)):
		if len(got.Events) != 1 {
			t.Errorf("events %v, error %v", got.Events, got.Err())
		}
	case <-time.After(time.Until(deadline)):
		t.Error("a watcher that began behind gets nothing")
	}
}
