package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/orphan"
	"ashlar/daemon/rollcall"
	"ashlar/daemon/wire"
)

// deletesAtOnce has nothing to delete.
type deletesAtOnce struct{ wire.Stripes }

func (deletesAtOnce) DeleteStripes(context.Context, ashlar.BucketID, string, []ashlar.Extent) error {
	return nil
}

func TestTheGarbageReportSaysWhatTheTrashHasFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, rows := newLargeKey(t), metatest.NewModel()
		k.rows, k.orphans = rows, orphan.New(orphan.Config{})
		k.roll = rollcall.New(rollcall.Config{FS: vfs.NewMem(), Maps: k.place.Map})
		put, err := trash.Row(trash.Entry{Key: "k", Dropped: time.Now().Add(-time.Hour), Extents: []ashlar.Extent{k.extent}})
		if err == nil {
			err = rows.Commit(t.Context(), 0, &meta.Txn{ID: ashlar.RequestID{1}, Puts: []meta.Put{put}})
		}
		if err != nil {
			t.Fatal(err)
		}
		worker := &trash.Worker{Store: rows, Stripes: deletesAtOnce{}, Led: func() []ashlar.ShardID { return []ashlar.ShardID{0} }}
		go worker.Run(t.Context())
		go k.reportGarbage(t.Context(), worker)
		time.Sleep(time.Minute + time.Second)
		if got, err := orphan.Reports(t.Context(), rows); err != nil || len(got) != 1 || got[0].TrashRows != 1 || got[0].TrashBytes != k.extent.Bytes {
			t.Errorf("%+v, %v", got, err)
		}
	})
}
