package sched

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
)

// disk serves one request at a time and adds up the time of each class.
type disk struct {
	q    *Queue
	head chan struct{}
	used [classes]time.Duration
	offs []int64
}

func newDisk(rotating bool) *disk { return &disk{q: New(rotating, 8), head: make(chan struct{}, 1)} }

func (d *disk) read(ctx context.Context, class ashlar.IOClass, off, bytes int64) error {
	r := &Request{Class: class, Off: off, Bytes: bytes, Divisible: true}
	err := d.q.Wait(ctx, r, nil)
	for ; err == nil; err = d.q.Next(ctx, r) {
		d.head <- struct{}{}
		time.Sleep(cost(r.Granted()))
		d.used[class] += cost(r.Granted())
		d.offs = append(d.offs, r.Off)
		<-d.head
		if r.Granted() == r.Bytes {
			d.q.Done(r)
			break
		}
	}
	return err
}

// load keeps so many readers of a class busy until ctx ends.
func (d *disk) load(ctx context.Context, wg *sync.WaitGroup, class ashlar.IOClass, readers int, bytes int64) {
	for i := range int64(readers) {
		wg.Go(func() {
			for ctx.Err() == nil && d.read(ctx, class, i*ashlar.GiB, bytes) == nil {
			}
		})
	}
}

func TestShares(t *testing.T) {
	for name, c := range map[string]struct {
		readers [classes]int
		percent [classes]int
	}{
		"all busy":   {[classes]int{32, 2, 2, 2}, [classes]int{40, 30, 20, 10}},
		"scrub":      {[classes]int{32, 0, 0, 1}, [classes]int{90, 0, 0, 10}},
		"no clients": {[classes]int{0, 2, 2, 2}, [classes]int{0, 70, 20, 10}},
		"alone":      {[classes]int{0, 0, 0, 1}, [classes]int{0, 0, 0, 100}},
	} {
		for _, rotating := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				d := newDisk(rotating)
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Second)
				defer cancel()
				var wg sync.WaitGroup
				for class, n := range c.readers {
					d.load(ctx, &wg, ashlar.IOClass(class), n, 2*ashlar.MiB)
				}
				wg.Wait()
				for class, want := range c.percent {
					// In a deep queue a few background readers do not wait for long enough to earn all of their share.
					slack := 40
					if rotating {
						slack = 8
					}
					if got := int(d.used[class] / time.Second); got < max(want-slack, want/2) || got > want+slack {
						t.Errorf("%s, rotating %v: %v had %d %% of the disk, want %d", name, rotating, ashlar.IOClass(class), got, want)
					}
				}
			})
		}
	}
}

func TestClientWaitsForOneSlice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(true)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		_ = d.read(ctx, ashlar.IOClient, 0, 4096)
		d.load(ctx, &wg, ashlar.IORepair, 4, 8*ashlar.MiB)
		for range 100 {
			time.Sleep(97 * time.Millisecond)
			began := time.Now()
			_ = d.read(ctx, ashlar.IOClient, 0, 4096)
			if took := time.Since(began); took > cost(4096)+cost(sliceBytes) {
				t.Errorf("a client's read took %v", took)
			}
		}
		cancel()
		wg.Wait()
	})
}

func TestSortsByOffsetWithADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk(true)
		var wg sync.WaitGroup
		for _, off := range []int64{50, 70, 10, 90, 60, 20} {
			wg.Go(func() { _ = d.read(t.Context(), ashlar.IORepair, off<<20, 4096) })
			synctest.Wait()
		}
		wg.Wait()
		if want := []int64{50 << 20, 60 << 20, 70 << 20, 90 << 20, 10 << 20, 20 << 20}; !slices.Equal(d.offs, want) {
			t.Errorf("served %v, want %v", d.offs, want)
		}

		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		for range 8 { // always just ahead of the head
			wg.Go(func() {
				for ctx.Err() == nil {
					_ = d.read(ctx, ashlar.IOClient, ashlar.GiB, 0)
				}
			})
		}
		synctest.Wait()
		began := time.Now()
		if err := d.read(ctx, ashlar.IOClient, 0, 4096); err != nil || time.Since(began) > 2*clientDeadline {
			t.Errorf("a read behind the head took %v: %v", time.Since(began), err)
		}
		wg.Wait()
	})
}

func TestPromoteAndGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(true, 8)
		client, batch := &Request{}, &Request{Class: ashlar.IORepair}
		q.Add(client)
		if err := q.Wait(t.Context(), &Request{Class: ashlar.IOScrub}, time.After(time.Second)); !errors.Is(err, ErrExpired) {
			t.Errorf("scrub beside a client: %v", err)
		}
		q.Add(batch)
		q.Promote(batch, ashlar.IOClient)
		if err := q.Await(t.Context(), batch, time.After(time.Second)); err != nil {
			t.Fatalf("promoted: %v", err)
		}
		q.Done(client)
		q.Done(batch)
		if q.clients != 0 || q.background != 0 {
			t.Errorf("%d and %d requests are left at the device", q.clients, q.background)
		}
	})
}

func TestFastDeviceThatSaysItRotatesGetsADeepQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(true, 16)
		for range 200 {
			r := &Request{}
			q.Add(r)
			time.Sleep(100 * time.Microsecond)
			q.Done(r)
		}
		for range 20 {
			q.Add(&Request{})
		}
		if q.clients != 16 {
			t.Errorf("%d requests at the device, want 16", q.clients)
		}
	})
}
