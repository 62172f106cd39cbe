package stripe

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/placement/topology"
)

// slowBody brings a frame every eight seconds, and notes how long it was left waiting.
type slowBody struct {
	io.Reader
	last        time.Time
	waitedMax   time.Duration
	interrupted atomic.Bool
}

func (b *slowBody) Read(p []byte) (int, error) {
	b.waitedMax = max(b.waitedMax, time.Since(b.last))
	n, err := b.Reader.Read(p[:min(len(p), 64*ashlar.KiB)])
	time.Sleep(time.Duration(n) * time.Second / (8 * ashlar.KiB))
	b.last = time.Now()
	if b.interrupted.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

func (b *slowBody) Interrupt() { b.interrupted.Store(true) }

// The memory holds ten stripes of the usual size.
func TestSlowUploadsFinishAndHoldUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k, data := newCluster(t, 12), randomBytes(4*ashlar.MiB+1, 1)
		size := int64(len(data))
		kinds := []wire.WriteRequest{{Bytes: size}, {Bytes: size, TagBytes: 16}, {Bytes: -1}, {Bytes: -1, Expected: size}}
		extents := make([]ashlar.Extent, 16)
		var all sync.WaitGroup
		for i := range extents {
			all.Go(func() {
				req, body := kinds[i%len(kinds)], &slowBody{Reader: bytes.NewReader(data), last: time.Now()}
				req.Key = fmt.Sprint(i)
				var err error
				if extents[i], err = k.c.WriteStripes(t.Context(), req, body); err != nil || body.waitedMax > time.Second {
					t.Errorf("%+v has waited for %v: %v", req, body.waitedMax, err)
				}
			})
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		began := time.Now()
		fast := k.write(t, "fast", data)
		if fast.StripeBytes != 4*ashlar.MiB || time.Since(began) > time.Second {
			t.Errorf("a fast upload has taken %v, with stripes of %d bytes", time.Since(began), fast.StripeBytes)
		}
		all.Wait()
		k.mustRead(t, "fast", data, 0, len(data), fast)
		for i, ext := range extents {
			k.mustRead(t, fmt.Sprint(i), data, 0, len(data), ext)
		}
		k.mustCountNoUploads(t)
	})
}

func (k *cluster) mustCountNoUploads(t *testing.T) {
	t.Helper()
	if all := &k.c.uploads; all.trialBytes != 0 || all.slow.Used() != 0 || len(all.buckets) != 0 {
		t.Errorf("%d bytes of trials, %d of the slow share and %d buckets still count", all.trialBytes, all.slow.Used(), len(all.buckets))
	}
}

// steadyBody brings its first bytes at once, and the others at a rate. They wait in a socket while nobody reads.
type steadyBody struct {
	ctx                  context.Context
	stop                 context.CancelFunc
	began                time.Time
	bytes, burst, perSec int
	got                  int
}

func newSteadyBody(ctx context.Context, bytes, burst, perSec int) *steadyBody {
	b := &steadyBody{began: time.Now(), bytes: bytes, burst: burst, perSec: perSec}
	b.ctx, b.stop = context.WithCancel(ctx)
	return b
}

func (b *steadyBody) Read(p []byte) (int, error) {
	n := min(len(p), 64*ashlar.KiB, b.bytes-b.got)
	if n == 0 {
		return 0, io.EOF
	}
	b.got += n
	due := b.began.Add(time.Duration(b.got-b.burst) * time.Second / time.Duration(b.perSec))
	if err := errors.Join(ashlar.Sleep(b.ctx, max(0, time.Until(due))), b.ctx.Err()); err != nil {
		return 0, err
	}
	return n, nil
}

func (b *steadyBody) Interrupt() { b.stop() }

// flood begins uploads of 64 MiB at once. They must last until end is called.
func (k *cluster) flood(t *testing.T, n int, req wire.WriteRequest, perSec int, mayCrawl bool) (end func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	req.Bytes = 64 * ashlar.MiB
	for range n {
		all.Go(func() {
			_, err := k.c.WriteStripes(ctx, req, newSteadyBody(ctx, int(req.Bytes), wire.BriefBytesMax, perSec))
			if ctx.Err() == nil && (!mayCrawl || err != errCrawls) {
				t.Errorf("a slow upload has ended: %v", err)
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
		k.mustCountNoUploads(t)
	}
}

func TestSlowUploadsThatBeginTogetherHoldUpNobody(t *testing.T) {
	for name, c := range map[string]struct {
		uploads, perSec int
		req             wire.WriteRequest
	}{
		"measured by the host":       {200, 32 * ashlar.KiB, wire.WriteRequest{}},
		"measured by the gateway":    {1500, 2 * ashlar.KiB, wire.WriteRequest{Pace: wire.Pace{Slow: true}}},
		"too many to measure at all": {1500, 2 * ashlar.KiB, wire.WriteRequest{Bucket: ashlar.BucketID{1}}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k, data := newCluster(t, 12), randomBytes(4*ashlar.MiB, 1)
				defer k.flood(t, c.uploads, c.req, c.perSec, false)()
				for _, pause := range []time.Duration{time.Second / 2, 2 * time.Second, 8 * time.Second} {
					time.Sleep(pause)
					began := time.Now()
					if ext := k.write(t, "fast", data); ext.StripeBytes != 4*ashlar.MiB || time.Since(began) > 0 {
						t.Errorf("a fast upload has taken %v, with stripes of %d bytes", time.Since(began), ext.StripeBytes)
					}
				}
			})
		})
	}
}

func TestSlowUploadsOfBucketsAlternate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12, func(_ *topology.Settings, c *Config) { c.Memory = NewMemory(buffer.NewPool(), 16*ashlar.MiB) })
		slow := wire.Pace{Slow: true}
		defer k.flood(t, 300, wire.WriteRequest{Bucket: ashlar.BucketID{1}, Pace: slow}, 1, true)()
		time.Sleep(time.Second)
		began, req := time.Now(), wire.WriteRequest{Bytes: 200 * ashlar.KiB, Pace: slow}
		_, err := k.c.WriteStripes(t.Context(), req, newSteadyBody(t.Context(), int(req.Bytes), 0, 32*ashlar.KiB))
		if limit := 2 * narrowPatience * crawlAfter; err != nil || time.Since(began) > limit {
			t.Errorf("it has taken %v, want at most %v: %v", time.Since(began), limit, err)
		}
	})
}

// Ten parts share a limit, whose burst makes each begin fast. Others wait for memory all the time.
func TestUploadsUnderARateLimitFinish(t *testing.T) {
	for _, limit := range []int{500_000, 10_000} {
		synctest.Test(t, func(t *testing.T) {
			k := newCluster(t, 12)
			waiting, stop := context.WithCancel(t.Context())
			defer stop()
			go k.c.hurry(waiting, false)
			var all sync.WaitGroup
			for range 10 {
				all.Go(func() {
					req := wire.WriteRequest{Bytes: 2 * ashlar.MiB, Pace: wire.Pace{LimitBytesPerSecond: int64(limit)}}
					if _, err := k.c.WriteStripes(t.Context(), req, newSteadyBody(t.Context(), int(req.Bytes), trialBytes, limit/10)); err != nil {
						t.Errorf("under a limit of %d: %v", limit, err)
					}
				})
			}
			all.Wait()
			k.mustCountNoUploads(t)
		})
	}
}

func TestFastUploadsKeepTheirStripesInACrowd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(t, 12)
		ctx, cancel := context.WithCancel(t.Context())
		taken := k.mem.Write.TryLease(k.mem.Write.Budget())
		var all sync.WaitGroup
		for range 200 {
			all.Go(func() {
				k.c.WriteStripes(ctx, wire.WriteRequest{Bytes: 8 * ashlar.MiB}, newSteadyBody(ctx, 8*ashlar.MiB, 0, ashlar.MiB))
			})
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(3 * time.Second)
		k.c.uploads.mu.Lock()
		waiting, narrow, held := len(k.c.uploads.all), 0, k.c.uploads.trialBytes
		for u := range k.c.uploads.all {
			if u.slowIn != nil {
				narrow++
			}
		}
		k.c.uploads.mu.Unlock()
		if waiting != 200 || narrow != 0 || held > trialsBytesMax {
			t.Errorf("%d of %d uploads count as slow, and the trials hold %d bytes", narrow, waiting, held)
		}
		cancel()
		all.Wait()
		taken.Close()
		k.mustCountNoUploads(t)
	})
}
