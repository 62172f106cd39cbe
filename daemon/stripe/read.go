package stripe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
	"ashlar/ec"
)

var errClosed = errors.New("the stream is closed")

// ReadStripes returns a stream of verified bytes; see wire.Stripes. The stream
// is also an io.WriterTo, which copies nothing. It must not be used by two
// goroutines at once.
func (c *Coordinator) ReadStripes(ctx context.Context, req wire.ReadRequest) (io.ReadCloser, error) {
	var total uint64
	for _, e := range req.Extents {
		if e.Bytes > 0 && (e.StripeBytes == 0 || !possible(e.Large) || !possible(e.SmallCode())) {
			return nil, ashlar.E("stripe: read", "", ashlar.Invalid, fmt.Errorf("impossible extent %+v", e))
		}
		total += e.Bytes
	}
	if req.Off > total || req.Length > total-req.Off {
		return nil, ashlar.E("stripe: read", "", ashlar.Invalid,
			fmt.Errorf("%d bytes from %d of %d", req.Length, req.Off, total))
	}
	r := &stream{c: c, left: req.Length}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ctx, r.cancel = context.WithCancel(ctx)
	if req.Length == 0 {
		return r, nil
	}
	c.fetching.Add(1)
	defer c.fetching.Add(-1)
	if err := r.open(req); err != nil {
		r.free()
		return nil, err
	}
	r.handed()
	c.streams.add(r)
	return r, nil
}

// stream is one read under way. Its lease is taken before the first byte and
// kept to the end, unless others wait for memory (admit.go, reclaim.go).
type stream struct {
	c      *Coordinator
	ctx    context.Context
	cancel context.CancelFunc
	share  *buffer.Share
	// idle is when the consumer got its last bytes, in Unix nanoseconds, or 0
	// while it waits for some.
	idle atomic.Int64

	mu             sync.Mutex // held by the consumer's calls, but for its own writing, and by reclaim
	cursor         cursor
	narrow         bool  // the windows are those of a slow consumer
	need, wideNeed int64 // the memory for a window, now and when they are not narrow

	lease           *buffer.Lease // pays for now; nil if there is none
	leased, fetched time.Time     // when lease and now came

	left       uint64 // bytes that the consumer has not got
	now        *window
	done       int          // bytes of now that were consumed
	ahead      chan fetched // the fetch under way, nil if none
	aheadLease *buffer.Lease
	err        error
}

type fetched struct {
	w   *window
	err error
}

// open leases memory and fetches the first window.
func (r *stream) open(req wire.ReadRequest) error {
	r.share, r.cursor.req = r.c.cfg.Memory.Read, req
	if req.Length <= wire.BriefBytesMax {
		r.share = r.c.cfg.Memory.BriefRead
	}
	r.plan(false)
	return r.advance()
}

// readAhead starts the fetch of the next window, if there is memory to spare.
func (r *stream) readAhead() {
	if r.cursor.left == 0 || r.narrow || !r.plenty(r.need) {
		return
	}
	lease := r.share.TryLease(r.need)
	if lease == nil {
		return
	}
	u, ahead := r.cursor.next(), make(chan fetched, 1)
	r.ahead, r.aheadLease = ahead, lease
	go func() { // ends with the fetch, which Close cancels
		w, err := r.c.fetch(r.ctx, lease, u)
		ahead <- fetched{w, err}
	}()
}

// advance makes now a window with bytes to consume.
func (r *stream) advance() error {
	if r.err != nil {
		return r.err
	}
	if r.left == 0 {
		r.free() // the consumer may keep an exhausted stream open for long
		return io.EOF
	}
	if r.now != nil && r.done < r.now.n {
		if !r.slow() {
			return nil
		}
		r.c.streams.stalls.Add(1)
		r.drop()
		r.plan(true)
	}
	if r.now != nil {
		r.now.release()
		r.now = nil
	}
	r.done = 0
	if r.ahead != nil {
		r.lease.Close()
		got := <-r.ahead
		r.lease, r.ahead, r.aheadLease = r.aheadLease, nil, nil
		r.now, r.err = got.w, got.err
	} else if r.err = r.admit(); r.err == nil {
		r.now, r.err = r.c.fetch(r.ctx, r.lease, r.cursor.next())
	}
	if r.err == nil {
		r.fetched = time.Now()
		r.readAhead()
	}
	return r.err
}

// handed notes that the consumer has bytes to deal with.
func (r *stream) handed() { r.idle.Store(time.Now().UnixNano()) }

// Read copies the next bytes.
func (r *stream) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle.Store(0)
	defer r.handed()
	if err := r.advance(); err != nil {
		return 0, err
	}
	n := 0
	for s := range r.now.layout.Spans(r.now.off+r.done, min(len(p), r.now.n-r.done)) {
		n += copy(p[n:], r.now.bytes(s))
	}
	r.done += n
	r.left -= uint64(n)
	return n, nil
}

// Lend implements wire.Lender. It lends the cells that follow each other in memory.
func (r *stream) Lend(p []byte, use func([]byte)) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle.Store(0)
	defer r.handed()
	if err := r.advance(); err != nil || len(p) == 0 {
		return 0, err
	}
	var run ec.Span
	for s := range r.now.layout.Spans(r.now.off+r.done, min(len(p), r.now.n-r.done)) {
		if run.Bytes == 0 {
			run = s
		} else if s.Piece == run.Piece {
			run.Bytes += s.Bytes
		} else {
			break
		}
	}
	use(r.now.bytes(run))
	r.done += run.Bytes
	r.left -= uint64(run.Bytes)
	return run.Bytes, nil
}

// WriteTo hands the remaining bytes to w, cell by cell, from where they were
// read to.
func (r *stream) WriteTo(w io.Writer) (int64, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var sum int64
	for {
		r.idle.Store(0)
		switch err := r.advance(); {
		case err == io.EOF:
			return sum, nil
		case err != nil:
			return sum, err
		}
		for s := range r.now.layout.Spans(r.now.off+r.done, r.now.n-r.done) {
			n, err := r.write(w, s)
			sum += int64(n)
			if err != nil {
				return sum, err
			}
			if r.slow() {
				break
			}
		}
	}
}

// write hands one cell to w. The memory of the others may be reclaimed meanwhile.
func (r *stream) write(w io.Writer, s ec.Span) (int, error) {
	b := r.now.bytes(s)
	held := r.now.parts[s.Piece].buf.Retain()
	r.handed()
	r.mu.Unlock()
	n, err := w.Write(b)
	held.Release()
	r.mu.Lock()
	r.done += n
	r.left -= uint64(n)
	if err == nil {
		err = r.err
	}
	return n, err
}

// Close ends the stream and gives its memory back.
func (r *stream) Close() error {
	r.c.streams.remove(r)
	r.cancel() // before the lock: a read under way ends
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != errClosed {
		r.err = errClosed
		r.free()
	}
	return nil
}

// free ends the reads and returns the memory.
func (r *stream) free() {
	r.cancel()
	r.drop()
}

// drop returns the memory, once the fetch under way has ended.
func (r *stream) drop() {
	if r.ahead != nil {
		got := <-r.ahead
		r.aheadLease.Close()
		r.ahead, r.aheadLease = nil, nil
		if got.w != nil {
			got.w.release()
		}
	}
	if r.now != nil {
		r.now.release()
		r.now = nil
	}
	if r.lease != nil {
		r.lease.Close()
		r.lease = nil
	}
}

func possible(code ashlar.Code) bool { return code.K > 0 && code.Pieces() <= ashlar.PiecesMax }
