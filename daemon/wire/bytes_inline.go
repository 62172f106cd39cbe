package wire

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	secure "ashlar/placement/wire"
)

// inline sends short requests and reads their responses in the caller's goroutine. An
// http.Transport hands each exchange to two other goroutines, which costs more than a small
// piece does. A short request fits the socket's buffer, so nothing has to be read while it is written.
// It also sends lent bodies, which a host reads to their end before it responds.
type inline struct {
	like  *http.Transport // only for its dialer and its limit of connections
	slots chan struct{}   // one token for each exchange under way
	// windowsHeld is the memory of the windows whose pieces are in use.
	windowsHeld atomic.Int64

	mu     sync.Mutex
	idle   []*inlineConn // the one that was used last is last
	expiry *time.Timer   // runs while there are idle ones
}

type inlineConn struct {
	net.Conn
	in    *bufio.Reader
	since time.Time // when it became idle

	local       *secure.LocalConn // nil through the network
	windowBytes int64             // that were used
}

func newInlineConn(conn net.Conn) *inlineConn {
	c := &inlineConn{Conn: conn, in: bufio.NewReaderSize(conn, connBufBytes)}
	if bulk, ok := conn.(bulkConn); ok {
		c.local, _ = bulk.Conn.(*secure.LocalConn)
	}
	return c
}

// lent is a long body that inline writes straight from the caller's memory. Its Read is never called.
type lent struct {
	io.ReadCloser
	head, data []byte
}

// writeRequest writes all of a request but the data of a lent body, which it returns.
func writeRequest(out *bytes.Buffer, req *http.Request) (rest []byte, err error) {
	body, ok := req.Body.(*lent)
	if !ok {
		return nil, req.Write(out)
	}
	fmt.Fprintf(out, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n", req.URL.Path, req.Host, req.ContentLength)
	err = req.Header.Write(out)
	out.WriteString("\r\n")
	out.Write(body.head)
	return body.data, err
}

func newInline(like *http.Transport) *inline {
	return &inline{like: like, slots: make(chan struct{}, like.MaxConnsPerHost)}
}

// RoundTrip implements http.RoundTripper.
func (t *inline) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	out := briefs.Get().(*bytes.Buffer)
	defer briefs.Put(out)
	out.Reset()
	rest, err := writeRequest(out, req)
	if err != nil {
		return nil, err
	}
	select {
	case t.slots <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	resp, err := t.send(req, out.Bytes(), rest)
	if err != nil {
		<-t.slots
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

// send repeats the request on a new connection if an idle one turns out to be dead: nobody
// watches those, and every call is safe to repeat.
func (t *inline) send(req *http.Request, text, rest []byte) (*http.Response, error) {
	ctx := req.Context()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if c := t.take(); c != nil {
		resp, began, err := t.exchange(c, req, text, rest)
		if began || ctx.Err() != nil {
			return resp, err
		}
		t.closeIdle(0) // the others are older
	}
	conn, err := t.like.DialContext(ctx, "tcp", req.URL.Host)
	if err != nil {
		return nil, err
	}
	resp, _, err := t.exchange(newInlineConn(conn), req, text, rest)
	return resp, err
}

// exchange owns the connection. It reports whether a response began.
func (t *inline) exchange(c *inlineConn, req *http.Request, text, rest []byte) (resp *http.Response, began bool, err error) {
	ctx := req.Context()
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) }) // a closed connection needs none
	// A failed write of the body is not the call's error: a host that rejects a call responds and hangs
	// up without reading the rest.
	var unsent error
	if _, err = c.Write(text); err == nil {
		if len(rest) > 0 {
			_, unsent = c.Write(rest)
		}
		_, err = c.in.Peek(1)
	}
	began = err == nil
	if began {
		resp, err = http.ReadResponse(c.in, req)
	}
	if err != nil {
		stop()
		c.Close()
		return nil, began, fmt.Errorf("no response: %w", err)
	}
	body := &inlineBody{t: t, ctx: ctx, conn: c, r: resp.Body, stop: stop, keep: !resp.Close && unsent == nil}
	if resp.Body == http.NoBody {
		body.end(io.EOF)
	}
	resp.Body = body
	return resp, true, nil
}

// take prefers a connection whose window has memory, because the host has only so much for them.
func (t *inline) take() *inlineConn {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := len(t.idle) - 1
	if last < 0 {
		return nil
	}
	for i := last; i >= 0 && t.idle[i].local != nil; i-- {
		if t.idle[i].windowBytes > 0 {
			last = i
			break
		}
	}
	c := t.idle[last]
	t.idle = slices.Delete(t.idle, last, last+1)
	return c
}

// keep reports whether there was a place among the idle connections.
func (t *inline) keep(c *inlineConn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.idle) == idleConnsMax {
		return false
	}
	c.since, t.idle = time.Now(), append(t.idle, c)
	if t.expiry == nil {
		t.expiry = time.AfterFunc(idleMax/2, func() { t.closeIdle(idleMax / 2) })
	}
	return true
}

// closeIdle closes the connections that have been idle for at least so long.
func (t *inline) closeIdle(age time.Duration) {
	t.mu.Lock()
	n := 0
	for n < len(t.idle) && time.Since(t.idle[n].since) >= age {
		n++
	}
	old := slices.Clone(t.idle[:n])
	t.idle = slices.Delete(t.idle, 0, n)
	if len(t.idle) > 0 {
		t.expiry.Reset(idleMax / 2)
	} else if t.expiry != nil {
		t.expiry.Stop()
		t.expiry = nil
	}
	t.mu.Unlock()
	for _, c := range old {
		c.Close()
	}
}

// inlineBody gives its connection back when it is read to its end, and closes it otherwise.
type inlineBody struct {
	t    *inline
	ctx  context.Context
	conn *inlineConn
	r    io.Reader
	stop func() bool
	keep bool
	held bool // the caller of drainAndHold frees the connection

	mu  sync.Mutex
	err error // set when the connection is no longer the body's
}

func (b *inlineBody) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return 0, b.err
	}
	n, err := b.r.Read(p)
	if err != nil && err != io.EOF {
		err = causeOf(b.ctx, err)
	}
	if err != nil {
		b.end(err)
	}
	return n, err
}

// Close waits for a Read under way; cancel the request's context to end that.
func (b *inlineBody) Close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.end(errOver)
	}
	return nil
}

func (b *inlineBody) end(err error) {
	b.err = err
	b.keep = b.stop() && err == io.EOF && b.keep && b.conn.in.Buffered() == 0
	if !b.held {
		b.free()
	}
	<-b.t.slots
}

func (b *inlineBody) free() {
	if !b.keep || !b.t.keep(b.conn) {
		b.conn.Close()
	}
}

// drainAndHold ends the exchange, but keeps its connection from the next one until free is called.
func (b *inlineBody) drainAndHold() (free func(), err error) {
	b.held = true
	_, err = io.Copy(io.Discard, b)
	return b.free, err
}
