package stripe

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/internal/clocktest"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

// hardDisk takes time for a flush.
type hardDisk struct{ *simdev.Device }

func (d hardDisk) Flush() error {
	time.Sleep(8 * time.Millisecond)
	return d.Device.Flush()
}

// TestTombstonesShareFlushes deletes as a page of the trash does: many objects at once, each
// a moment after the one before.
func TestTombstonesShareFlushes(t *testing.T) {
	clocktest.WithFakeClock(t, func(t *testing.T) {
		r := newRig(t, 6)
		r.m.Settings.StripeBytes = 32 * ashlar.KiB
		for i, dev := range r.devs {
			r.logs[i].Close()
			log, err := segment.Open(t.Context(), hardDisk{dev}, segment.Options{Disk: r.m.Disks[i].ID, IndexDir: "index", IndexFS: vfs.NewMem(), Writers: 1})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			r.stores[i].Add(r.m.Disks[i].ID, log)
		}
		c := New(r.cfg)
		defer c.Close(t.Context())
		const objects = 64
		data, extents := randomBytes(64*ashlar.KiB, 1), make([]ashlar.Extent, objects)
		for i := range extents {
			var err error
			req := wire.WriteRequest{Key: fmt.Sprint(i), Bytes: int64(len(data)), Ack: wire.AckAll}
			if extents[i], err = c.WriteStripes(t.Context(), req, bytes.NewReader(data)); err != nil {
				t.Fatal(err)
			}
		}
		flushes := func() (n int) {
			for _, d := range r.devs {
				n += d.Counts().Flushes
			}
			return n
		}
		before := flushes()
		var wg sync.WaitGroup
		for i := range extents {
			wg.Go(func() {
				if err := c.DeleteStripes(t.Context(), ashlar.BucketID{}, fmt.Sprint(i), extents[i:i+1]); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(2 * time.Millisecond)
		}
		wg.Wait()
		n := flushes() - before
		t.Logf("%d flushes for %d objects", n, objects)
		if n == 0 || n > 4*len(r.devs) {
			t.Error("want at most four for each disk")
		}
		for i, e := range extents {
			for s := range e.Stripes(ashlar.BucketID{}, fmt.Sprint(i), 0, e.Bytes) {
				for n, store := range r.stores {
					if has, err := store.HasPieces(t.Context(), r.m.Disks[n].ID, []wire.PieceID{{Stripe: s.ID, Index: uint8(n)}}); err != nil || has[0] {
						t.Fatalf("object %d, piece %d: %v, %v", i, n, has, err)
					}
				}
			}
		}
	})
}
