package backup

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
)

// slowStart delays the transaction that begins with one key.
type slowStart struct {
	meta.Store
	key string
}

func (s slowStart) Commit(ctx context.Context, shard ashlar.ShardID, txn *meta.Txn) error {
	if string(txn.Puts[0].Key) == s.key {
		time.Sleep(time.Second)
	}
	return s.Store.Commit(ctx, shard, txn)
}

func TestEventsAreImportedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rows []meta.Row
		for i := range importRows + 1 {
			rows = append(rows, meta.Row{Key: fmt.Appendf(nil, "%c%05d", eventKind, i)})
		}
		im := &importer{store: slowStart{metatest.NewModel(), string(rows[0].Key)}, room: make(chan struct{}, importersMax)}
		im.ctx, im.cancel = context.WithCancelCause(t.Context())
		defer im.cancel(nil)
		if err := im.rows(0, rows); err != nil {
			t.Fatal(err)
		}
		im.wg.Wait()
		first, _ := im.store.Get(im.ctx, 0, rows[0].Key)
		if last, err := im.store.Get(im.ctx, 0, rows[importRows].Key); err != nil || last.Version <= first.Version {
			t.Errorf("version %d follows %d: %v", last.Version, first.Version, err)
		}
	})
}
