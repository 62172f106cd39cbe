package stripe

// How streams share the memory for reading. When it is short they take turns, and each still
// reads entire pieces: shorter reads would cost the disks more seeks just when they are
// busiest. Only slow consumers, which would hold a stripe's memory for long, get small windows.

import (
	"context"
	"errors"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

const (
	// turnTime is how long a stream keeps its lease, from window to window, while others wait.
	turnTime = time.Second
	// slowBytesPerSecond is the rate below which a consumer is slow. It is measured only after consumerAway.
	slowBytesPerSecond = 2 * ashlar.MiB
	slowWindowBytes    = DefaultWindowBytes / 4
	// stalledWait is how long a stream waits behind slow or idle consumers before it is
	// treated as one: each takes seconds to recognize, and there may be hundreds in the queue.
	stalledWait = 3 * time.Second
)

var errBehindSlow = errors.New("slow consumers hold the memory")

// plan cuts the bytes that the consumer has not got into windows. The stream holds no memory.
func (r *stream) plan(narrow bool) {
	l := limits{window: r.c.cfg.WindowBytes, read: r.share.Budget(), rebuild: r.c.cfg.Memory.Rebuild.Budget()}
	if narrow {
		l.window = slowWindowBytes
	}
	r.narrow, r.cursor = narrow, newCursor(r.cursor.req, r.left, l)
	r.need = r.cursor.weight()
	if !narrow {
		r.wideNeed = r.need
	}
}

// canNarrow reports whether small windows would save memory.
func (r *stream) canNarrow() bool { return !r.narrow && r.need > 2*slowWindowBytes }

// plenty reports whether nobody waits for memory, and half of it stays free after so many more bytes are
// leased.
func (r *stream) plenty(bytes int64) bool {
	return !r.share.Contended() && r.share.Used()+bytes <= r.share.Budget()/2
}

// slow reports whether others wait for the memory of a window that is consumed slowly.
func (r *stream) slow() bool {
	if !r.share.Contended() || !r.canNarrow() || r.now.n-r.done <= slowWindowBytes {
		return false
	}
	took := time.Since(r.fetched)
	return took > consumerAway && float64(r.done) < took.Seconds()*slowBytesPerSecond
}

// admit gives the stream a lease for its next window. It holds none while it waits.
func (r *stream) admit() error {
	switch {
	case r.narrow && r.plenty(r.wideNeed):
		r.drop()
		r.plan(false)
	case r.lease == nil:
	case r.share.Contended() && time.Since(r.leased) > turnTime:
		r.drop()
	default:
		return nil
	}
	defer func() { r.leased = time.Now() }()
	if r.lease = r.share.TryLease(r.need); r.lease != nil {
		return nil
	}
	if r.c.direct != nil {
		return errNotDirect
	}
	// A small object need not wait behind large ones.
	if brief := r.c.cfg.Memory.BriefRead; r.cursor.req.Length <= 2*slowWindowBytes && brief.Used()+r.need <= brief.Budget()/2 {
		if r.lease = brief.TryLease(r.need); r.lease != nil {
			return nil
		}
	}
	tell := wire.RecorderOf(r.ctx).Begin(wire.Step{Kind: wire.StepMemory, Host: r.c.cfg.Local})
	err := r.wait()
	if err == errBehindSlow {
		r.plan(true)
		err = r.wait()
	}
	tell.End(err)
	return err
}

// wait waits for a lease, and after a while takes memory from streams that nobody reads.
func (r *stream) wait() (err error) {
	waiting, end := context.WithCancelCause(r.ctx)
	defer end(nil)
	c, need, canNarrow := r.c, r.need, r.canNarrow()
	began, stalls := time.Now(), c.streams.stalls.Load()
	timer := time.AfterFunc(reclaimAfter, func() { // ends with waiting
		for waiting.Err() == nil {
			c.reclaim(need)
			if canNarrow && time.Since(began) > stalledWait && c.streams.stalls.Load() != stalls {
				end(errBehindSlow)
			}
			_ = ashlar.Sleep(waiting, reclaimAfter)
		}
	})
	defer timer.Stop()
	if r.lease, err = r.share.Lease(waiting, need); err != nil && context.Cause(waiting) == errBehindSlow {
		return errBehindSlow
	}
	return err
}
