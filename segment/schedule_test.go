package segment_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar"
	"ashlar/segment"
	"ashlar/segment/simdev"
)

// heldDevice counts reads, and holds the next one until release is closed.
type heldDevice struct {
	segment.Device
	head          chan struct{} // a lock; waiting for a mutex would stop the fake clock
	reads         atomic.Int32
	hold, seeks   atomic.Bool
	held, release chan struct{}
}

func (d *heldDevice) ReadAt(p []byte, off int64) (int, error) {
	d.reads.Add(1)
	if d.hold.CompareAndSwap(true, false) {
		close(d.held)
		<-d.release
	}
	d.head <- struct{}{}
	defer func() { <-d.head }()
	if d.seeks.Load() {
		time.Sleep(4 * time.Millisecond) // the scheduler treats a faster device as one that does not seek
	}
	return d.Device.ReadAt(p, off)
}

func TestRotatingDiskServesClientsFirst(t *testing.T) {
	segment.WithFakeClock(t, func(t *testing.T) {
		dev := &heldDevice{Device: simdev.New(64*ashlar.MiB, 4096, 1), head: make(chan struct{}, 1), held: make(chan struct{}), release: make(chan struct{})}
		l, err := segment.Open(t.Context(), dev, segment.Options{Disk: ashlar.DiskID{1}, IndexDir: t.TempDir(), SegmentBytes: 8 * ashlar.MiB, Rotating: true})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		dev.seeks.Store(true) // not before: the readers of Open wait for one another on mutexes
		client, repair := t.Context(), ashlar.WithIOClass(t.Context(), ashlar.IORepair)
		data := bytes.Repeat([]byte("0123456"), 300_000)
		put := func(ctx context.Context, piece uint8) {
			if err := l.Append(ctx, &segment.Record{Key: segment.Key{Piece: piece}, Code: ashlar.Code{K: 8, M: 4}, Data: data}); err != nil {
				t.Error(err)
			}
		}
		reads := func(ctx context.Context, piece uint8) int32 {
			before, got := dev.reads.Load(), make([]byte, len(data))
			if err := l.ReadAt(ctx, segment.Key{Piece: piece}, got, 0); err != nil || !bytes.Equal(got, data) {
				t.Errorf("piece %d is not what was stored: %v", piece, err)
			}
			return dev.reads.Load() - before
		}
		time.Sleep(1100 * time.Millisecond) // Open has read as a client
		put(client, 0)
		for range 16 { // meanwhile the scheduler learns that the device seeks
			if n := reads(repair, 0); n != 1 {
				t.Errorf("a repair took %d reads while no client reads, want one", n)
			}
		}
		if whole, sliced := reads(client, 0), reads(repair, 0); whole != 1 || sliced < 2 {
			t.Errorf("a client's piece took %d reads, and that of a repair after it %d; want one, and slices", whole, sliced)
		}

		var wg sync.WaitGroup
		dev.hold.Store(true)
		wg.Go(func() { reads(client, 0) })
		<-dev.held
		wg.Go(func() { put(repair, 1) })
		put(client, 2) // while a client reads, and perhaps behind the repair's batch
		close(dev.release)
		wg.Wait()
		reads(client, 1)
		reads(client, 2)
	})
}
