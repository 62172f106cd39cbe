package stripe

import (
	"bytes"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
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
		if trials, slow := k.c.uploads.trials.Load(), k.c.uploads.slow.Load(); trials != 0 || slow != 0 {
			t.Errorf("%d trials and %d slow uploads still count", trials, slow)
		}
	})
}
