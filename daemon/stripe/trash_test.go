package stripe

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/daemon/meta/trash"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/internal/integrationtest"
	"ashlar/segment"
)

// slowReferee takes the time of a metadata lookup.
type slowReferee struct{}

func (slowReferee) Refers(_ context.Context, _ ashlar.BucketID, _ string, extents []ashlar.Extent) ([]bool, error) {
	time.Sleep(2 * time.Millisecond)
	return make([]bool, len(extents)), nil
}

// TestTrashOfLargeObjectsSharesFlushes lets the trash worker free 1,000 objects from four shards
// and twelve hard disks. Each has the two 8+4 stripes of an object of 32 MB, but shorter ones.
func TestTrashOfLargeObjectsSharesFlushes(t *testing.T) {
	integrationtest.Slow(t, "stores 24,000 pieces")
	clocktest.WithFakeClock(t, func(t *testing.T) {
		const objects, stripes = 1000, 2
		r, code := newRig(t, 12), ashlar.Code{K: 8, M: 4}
		for i, dev := range r.devs {
			r.logs[i].Close()
			log, err := segment.Open(t.Context(), hardDisk{dev}, segment.Options{Disk: r.m.Disks[i].ID, IndexDir: "index", IndexFS: vfs.NewMem(), Writers: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			r.logs[i] = log
			r.stores[i].Add(r.m.Disks[i].ID, log)
		}
		rows, shards := metatest.NewModel(), []ashlar.ShardID{0, 1, 2, 3}
		var wg sync.WaitGroup
		for n := range objects {
			x := ashlar.Extent{Write: ashlar.WriteID(n + 1), Bytes: stripes * 512, StripeBytes: 512, Large: code}
			e := trash.Entry{Key: fmt.Sprint(n), Extents: []ashlar.Extent{x}, Dropped: time.Now()}
			for s := range x.Stripes(e.Bucket, e.Key, 0, x.Bytes) {
				for i, store := range r.stores {
					wg.Go(func() {
						p := &wire.Piece{PieceID: wire.PieceID{Stripe: s.ID, Index: uint8(i)}, Disk: r.m.Disks[i].ID, Epoch: 1, Code: code, StripeBytes: s.Bytes, Data: make([]byte, 64)}
						if err := store.PutPiece(t.Context(), p); err != nil {
							t.Error(err)
						}
					})
				}
			}
			put, err := trash.Row(e)
			if err == nil {
				err = rows.Commit(t.Context(), shards[n%len(shards)], &meta.Txn{ID: ashlar.RequestID(ashlar.NewID()), Puts: []meta.Put{put}})
			}
			if err != nil {
				t.Fatal(err)
			}
			if n%100 == 99 {
				wg.Wait()
			}
		}
		count := func() (flushes int, pieces int64) {
			for i, d := range r.devs {
				flushes, pieces = flushes+d.Counts().Flushes, pieces+r.logs[i].Usage().Records
			}
			return flushes, pieces
		}
		before, stored := count()
		c := New(r.cfg)
		defer c.Close(t.Context())
		w := &trash.Worker{Store: rows, Stripes: c, Referee: slowReferee{}, Led: func() []ashlar.ShardID { return shards }}
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_ = w.Run(ctx) // it returns the error of ctx
		after, left := count()
		t.Logf("%.2f flushes for each object", float64(after-before)/objects)
		if stored != objects*stripes*12 || left != 0 || after-before > 2*objects {
			t.Errorf("%d of %d pieces are left after %d flushes", left, stored, after-before)
		}
	})
}
