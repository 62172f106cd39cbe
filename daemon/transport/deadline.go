package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ashlar"
)

// Deadlines. A caller's earlier one holds.
const (
	callMax  = time.Minute // of a call without a stream whose context has none
	stallMax = time.Minute // without a byte moving in a stream
	// takeMax is how long a caller may take no frame of a Download. It opens the rest again when it
	// wants it; the host's memory is not for waiting.
	takeMax = 2 * time.Second
	headMax = 10 * time.Second // for a request's header to arrive
	idleMax = 90 * time.Second // of a connection nobody uses

	// lookEvery is how often a stream checks its progress. One that has made none for goneAfter ends if its
	// host is down.
	lookEvery = time.Second
	goneAfter = 2 * time.Second
	// A call lags if it took longer than lagMin and moved less than lagRate bytes a second.
	lagMin  = 2 * time.Second
	lagRate = ashlar.MiB
)

func withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, callMax)
}

// appendTimeout appends what is left of the context's deadline: a varint of milliseconds, 0 for none.
func appendTimeout(b []byte, ctx context.Context) []byte {
	var ms uint64
	if end, ok := ctx.Deadline(); ok {
		ms = uint64(max(1, time.Until(end).Milliseconds()))
	}
	return binary.AppendUvarint(b, ms)
}

var errMalformed = errors.New("the request is cut off or malformed")

// cutTimeout is the inverse of appendTimeout.
func cutTimeout(b []byte) (timeout time.Duration, rest []byte, err error) {
	ms, n := binary.Uvarint(b)
	if n <= 0 {
		return 0, nil, errMalformed
	}
	return time.Duration(min(ms, uint64(24*time.Hour/time.Millisecond))) * time.Millisecond, b[n:], nil
}

func (h *Host) down() bool { return h.Down != nil && h.Down() }

// seen reports a call to Seen. It counts as late if it took long, and its size does not explain that.
func (h *Host) seen(took time.Duration, bytes int64, err error) {
	lags := took > lagMin && took.Seconds() > float64(bytes)/float64(lagRate)
	if h.Seen == nil || errors.Is(err, context.Canceled) && !lags {
		return // a call that its caller has cancelled says nothing about the host
	}
	h.Seen(err == nil && !lags)
}

// seenCall is seen for a call to a disk. Background work waits there behind clients, so that only
// its failures say something about the host.
func (h *Host) seenCall(ctx context.Context, took time.Duration, bytes int64, err error) {
	waited := took > lagMin && (err == nil || errors.Is(err, context.Canceled))
	if !waited || ashlar.IOClassOf(ctx) == ashlar.IOClient {
		h.seen(took, bytes, err)
	}
}

// watch cancels the context when tick was not called for stallMax, and soon if the host is down.
func (h *Host) watch(ctx context.Context) (_ context.Context, tick func(), stop context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	start := time.Now()
	var moved atomic.Int64
	var timer atomic.Pointer[time.Timer]
	look := func() {
		still := time.Since(start) - time.Duration(moved.Load())
		switch {
		case still >= stallMax:
			cancel(ashlar.E("transport: stream", "", ashlar.Unavailable, fmt.Errorf("no byte moved for %v", stallMax)))
		case still >= goneAfter && h.down():
			cancel(ashlar.E("transport: stream", "", ashlar.Unavailable, errors.New("the host is down")))
		case ctx.Err() == nil:
			timer.Load().Reset(lookEvery)
		}
	}
	t := time.AfterFunc(time.Hour, look)
	timer.Store(t)
	t.Reset(lookEvery)
	return ctx, func() { moved.Store(int64(time.Since(start))) }, func() { cancel(nil); t.Stop() }
}
