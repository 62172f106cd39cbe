package replica

import (
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
)

func TestRepeatedCalls(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	c := newCluster(t, 1, 1, 1, false)
	c.room = func() error {
		if full.Load() {
			return ashlar.E("test", "", ashlar.Full, nil)
		}
		return nil
	}
	c.overGRPC = true
	c.startAll()
	c.leaderOf(0)
	store, ctx := c.store(), testCtx(t, 60*time.Second)
	txn := &meta.Txn{ID: ashlar.RequestID{7}, Puts: []meta.Put{{Key: []byte("k"), Value: []byte("v")}}}
	if err := store.Commit(ctx, 0, txn); err != nil {
		t.Fatal(err)
	}
	full.Store(true)
	if err := store.Commit(ctx, 0, txn); err != nil {
		t.Errorf("an applied transaction on a full host: %v", err)
	}
	if err := store.Commit(ctx, 0, &meta.Txn{ID: ashlar.RequestID{6}, Puts: txn.Puts}); !ashlar.Is(err, ashlar.Full) {
		t.Errorf("a new transaction on a full host: %v", err)
	}

	row, seen, err := store.(meta.Followers).GetAt(ctx, 0, []byte("k"), meta.At{Index: 1 << 40, OrNewest: true})
	if err != nil || string(row.Value) != "v" || seen.Index < txn.Seen {
		t.Errorf("an index from before a recovery: %v, %+v, %v", row, seen, err)
	}

	m := c.topology().Clone()
	m.Epoch, m.Generation = m.Epoch+1, 1
	c.setMap(m)
	for generation, want := range []bool{true, false} {
		host, err := c.dialFrom(0)(1)
		if err == nil {
			err = meta.Bind(host, meta.Options{Generation: new(uint64(generation))}).Commit(ctx, 0, txn)
		}
		if ashlar.Is(err, ashlar.Unavailable) != want {
			t.Errorf("repeated in generation %d of 1: %v", generation, err)
		}
	}
}
