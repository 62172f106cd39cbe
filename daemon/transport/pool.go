package transport

import (
	"bufio"
	"bytes"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
)

const (
	idleConnsMax = 256
	connBufBytes = 16 * ashlar.KiB
)

// lane is a kind of exchange with a limit of its own, so that stalled ones of one kind delay no other.
// Clients set the pace of the last two.
type lane uint8

const (
	shortCalls   lane = iota
	longCalls         // with a long request
	shortUploads      // of one frame, which is read before the exchange begins
	streams           // Downloads
	uploads
)

var exchangesMax = [...]int{shortCalls: 256, longCalls: 256, shortUploads: 1024, streams: 1024, uploads: 1024}

// pool has the HTTP connections to one host. An exchange runs in its caller's goroutine. An
// http.Transport would hand each to two other goroutines and copy its payload, and could not keep a
// connection out of use while its window is borrowed. BenchmarkClient compares them.
type pool struct {
	dial  func(context.Context) (net.Conn, error)
	slots [len(exchangesMax)]chan struct{} // one token for each exchange under way
	// windowsHeld is the memory of the windows whose bytes are in use.
	windowsHeld atomic.Int64

	mu struct {
		sync.Mutex
		idle   []*pooledConn // the one that was used last is last
		expiry *time.Timer   // runs while there are idle ones
		closed bool          // no exchange has begun since close
	}
}

type pooledConn struct {
	net.Conn
	in          *bufio.Reader
	since       time.Time // when it became idle
	windowBytes int64     // that were used
}

// abort closes the connection without a word of TLS, which would wait 5 s for a host that does not read.
func (c *pooledConn) abort() {
	if secure, ok := c.Conn.(*TLSConn); ok {
		secure.NetConn().Close()
	}
	c.Close()
}

func newPool(dial func(context.Context) (net.Conn, error)) *pool {
	p := &pool{dial: dial}
	for lane, n := range exchangesMax {
		p.slots[lane] = make(chan struct{}, n)
	}
	return p
}

// exchange returns a response whose body is still to be read.
func (p *pool) exchange(ctx context.Context, out *outgoing) (*response, error) {
	slots := p.slots[out.lane]
	select {
	case slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	resp, err := p.send(ctx, out)
	if err != nil {
		<-slots
		return nil, causeOf(ctx, err)
	}
	return resp, nil
}

func causeOf(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// send repeats the request on a new connection if an idle one turns out to be dead: nobody watches
// those. A stream is untouched then, because it is read only after the host has asked for it.
func (p *pool) send(ctx context.Context, out *outgoing) (*response, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if c := p.take(out.wantsWindow); c != nil {
		resp, began, err := p.sendOn(ctx, c, out)
		if began || ctx.Err() != nil {
			return resp, err
		}
		p.closeIdle(0) // the host has probably restarted
	}
	conn, err := p.dial(ctx)
	if err != nil {
		return nil, err
	}
	resp, _, err := p.sendOn(ctx, &pooledConn{Conn: conn, in: bufio.NewReaderSize(conn, connBufBytes)}, out)
	return resp, err
}

// take returns the newest idle connection that suits, or nil. The host has only so much memory for windows,
// so those that have some are kept for the calls that use it.
func (p *pool) take(wantsWindow bool) *pooledConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.closed = false
	at := len(p.mu.idle) - 1
	for at >= 0 && (p.mu.idle[at].windowBytes > 0) != wantsWindow {
		at--
	}
	if at < 0 && wantsWindow {
		at = len(p.mu.idle) - 1
	}
	if at < 0 {
		return nil
	}
	c := p.mu.idle[at]
	p.mu.idle = slices.Delete(p.mu.idle, at, at+1)
	return c
}

// put makes a connection idle. If there are too many, it closes the oldest.
func (p *pool) put(c *pooledConn) {
	p.mu.Lock()
	c.since, p.mu.idle = time.Now(), append(p.mu.idle, c)
	var surplus *pooledConn
	if p.mu.closed || len(p.mu.idle) > idleConnsMax {
		surplus = p.mu.idle[0]
		p.mu.idle = slices.Delete(p.mu.idle, 0, 1)
	} else if p.mu.expiry == nil {
		p.mu.expiry = time.AfterFunc(idleMax/2, func() { p.closeIdle(idleMax / 2) })
	}
	p.mu.Unlock()
	if surplus != nil {
		surplus.Close()
	}
}

// close closes the idle connections, and those of the exchanges under way when they end.
func (p *pool) close() {
	p.mu.Lock()
	p.mu.closed = true
	p.mu.Unlock()
	p.closeIdle(0)
}

// closeIdle closes the connections that have been idle for at least so long.
func (p *pool) closeIdle(age time.Duration) {
	p.mu.Lock()
	n := 0
	for n < len(p.mu.idle) && time.Since(p.mu.idle[n].since) >= age {
		n++
	}
	old := slices.Clone(p.mu.idle[:n])
	p.mu.idle = slices.Delete(p.mu.idle, 0, n)
	if p.mu.expiry != nil && len(p.mu.idle) > 0 {
		p.mu.expiry.Reset(idleMax / 2)
	} else if p.mu.expiry != nil {
		p.mu.expiry.Stop()
		p.mu.expiry = nil
	}
	p.mu.Unlock()
	for _, c := range old {
		c.Close()
	}
}

// scratches recycles the memory in which short messages are put together.
var scratches = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func newScratch() *bytes.Buffer {
	b := scratches.Get().(*bytes.Buffer)
	b.Reset()
	return b
}
