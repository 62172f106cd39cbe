package replica

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/internal/callmem"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

func TestReadsHoldNoMoreThanTheirBudget(t *testing.T) {
	settled(t, 1, 1, func(t *testing.T, c *cluster) {
		const rows, readers = 4, 40
		value := strings.Repeat("v", 256*ashlar.KiB)
		for i := range rows {
			mustCommit(t, c.store(), simplePut(fmt.Sprint("long", i), value))
		}
		h, budget := c.host(1), buffer.NewPool().Share(12*ashlar.MiB)
		var held, peak atomic.Int64
		var all sync.WaitGroup
		for i := range readers {
			all.Go(func() {
				ctx, memory := callmem.With(t.Context(), budget)
				defer memory.Release()
				page, want, err := meta.ScanPage{Rows: make([]meta.Row, 1)}, 1, error(nil)
				if i%2 == 0 {
					page.Rows[0], err = h.Get(ctx, 0, []byte("long0"))
				} else {
					page, err = h.Scan(ctx, 0, meta.ScanRequest{Start: []byte("long"), End: []byte("m")})
					want = rows
				}
				if err != nil || len(page.Rows) != want || page.Next != nil || string(page.Rows[want-1].Value) != value {
					t.Errorf("%d of %d rows: %v", len(page.Rows), want, err)
				}
				weight := callmem.Weight(want, want*len(value))
				if now := held.Add(weight); now > budget.Budget() {
					peak.Store(now)
				}
				time.Sleep(10 * time.Millisecond) // the response is being sent
				held.Add(-weight)
			})
		}
		all.Wait()
		if peak.Load() != 0 || budget.Used() != 0 {
			t.Errorf("%d bytes were held at once, and %d stay charged", peak.Load(), budget.Used())
		}

		defer budget.TryLease(budget.Budget()).Close()
		ctx, _ := callmem.With(t.Context(), budget)
		_, errGet := h.Get(ctx, 0, []byte("key"))
		keys, errScan := h.Scan(ctx, 0, meta.ScanRequest{Start: []byte("long"), End: []byte("m"), KeysOnly: true})
		if errGet != nil || errScan != nil || len(keys.Rows) != rows {
			t.Errorf("brief reads without memory: %v, %v", errGet, errScan)
		}
		if _, err := h.Scan(ctx, 0, meta.ScanRequest{}); !ashlar.Is(err, ashlar.Busy) {
			t.Errorf("a large scan without memory: %v", err)
		}
	})
}

func TestCallsCannotDisplaceMessagesOfRaft(t *testing.T) {
	settled(t, 1, 1, func(t *testing.T, c *cluster) {
		h, release := c.host(1), make(chan struct{})
		defer close(release)
		h.events.put(0, event{kind: eventCall, call: func(*core) { <-release }})
		synctest.Wait()
		for range callEventsMax {
			h.events.put(0, event{kind: eventCall, call: func(*core) {}})
		}
		if err := h.Commit(t.Context(), 0, simplePut("key", "new")); !ashlar.Is(err, ashlar.Busy) {
			t.Errorf("a commit: %v", err)
		}
		if err := h.Deliver(t.Context(), &wire.RaftBatch{}); err != nil {
			t.Errorf("messages: %v", err)
		}
	})
}
