package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"
)

// outgoing is a formatted request: text, and then rest or stream.
type outgoing struct {
	lane        lane
	wantsWindow bool
	text, rest  []byte
	stream      *framedBody
}

// longAgo is a deadline that ends reads and writes at once.
var longAgo = time.Unix(1, 0)

// sendOn does one exchange on a connection, which it then owns. It reports whether the host has begun to respond.
func (p *pool) sendOn(ctx context.Context, c *pooledConn, out *outgoing) (_ *response, began bool, err error) {
	r := &response{pool: p, lane: out.lane, ctx: ctx, conn: c, reusable: true}
	r.stop = context.AfterFunc(ctx, func() { _ = c.SetDeadline(longAgo) }) // a closed connection needs none
	if _, err = c.Write(out.text); err == nil {
		if len(out.rest) > 0 {
			// A failed write is not the call's error: a host that rejects a call responds and hangs up
			// without reading the rest.
			_, unsent := c.Write(out.rest)
			r.reusable = unsent == nil
		}
		_, err = c.in.Peek(1)
	}
	if began = err == nil; began {
		r.Response, err = http.ReadResponse(c.in, nil)
	}
	if err == nil && out.stream != nil {
		err = r.continueWith(out.stream)
	}
	if err != nil {
		r.stop()
		c.abort()
		return nil, began, fmt.Errorf("no response: %w", err)
	}
	r.reusable = r.reusable && !r.Response.Close
	if r.Body == http.NoBody {
		r.end(io.EOF)
	}
	return r, true, nil
}

// response reads the body of a response. It returns its connection to the pool at the end of that, and
// closes it otherwise.
type response struct {
	*http.Response
	// The time and the bytes of writing the request's stream.
	writing time.Duration
	written int64

	pool     *pool
	lane     lane
	ctx      context.Context
	stop     func() bool // keeps the end of ctx from interrupting conn
	conn     *pooledConn
	reusable bool
	held     bool // the caller of drainAndHold frees the connection

	mu  sync.Mutex
	err error // set when the connection is no longer this response's
}

// continueWith sends the stream if the host has asked for it, and reads the final response.
func (r *response) continueWith(stream *framedBody) (err error) {
	if r.StatusCode != http.StatusContinue {
		r.reusable = false
		return nil
	}
	c := r.conn
	responded := make(chan error, 1)
	go func() { // ends with the response or the connection
		_, err := c.in.Peek(1)
		_ = c.SetWriteDeadline(longAgo) // a host that fails in the middle of a stream reads no more of it
		responded <- err
	}()
	r.reusable = r.writeStream(stream) == nil
	if stream.failed() {
		c.abort() // the host sees a stream without an end
		<-responded
		return stream.err
	}
	if err := <-responded; err != nil {
		return err
	}
	_ = c.SetWriteDeadline(time.Time{}) // a closed connection needs none
	r.Response, err = http.ReadResponse(c.in, nil)
	return err
}

// bulkBytes of a stream are sent with one system call.
const bulkBytes = 4 * (frameHeader + frameBytes)

var bulks = sync.Pool{New: func() any { return new([bulkBytes]byte) }}

func (r *response) writeStream(stream *framedBody) error {
	bulk := bulks.Get().(*[bulkBytes]byte)
	defer bulks.Put(bulk)
	to, chunked := io.Writer(r.conn.Conn), stream.length() < 0
	if chunked {
		to = httputil.NewChunkedWriter(to)
	}
	for {
		n, err := stream.Read(bulk[:])
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		started := time.Now()
		if _, err := to.Write(bulk[:n]); err != nil {
			return err
		}
		r.writing, r.written = r.writing+time.Since(started), r.written+int64(n)
	}
	if !chunked {
		return nil
	}
	_, err := io.WriteString(r.conn, "0\r\n\r\n") // the last chunk, and no trailer
	return err
}

func (r *response) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.Body.Read(p)
	if err != nil && err != io.EOF {
		err = causeOf(r.ctx, err)
	}
	if err != nil {
		r.end(err)
	}
	return n, err
}

var errClosed = errors.New("the response is closed")

// Close waits for a Read under way; cancel the request's context to end that.
func (r *response) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.end(errClosed)
	}
	return nil
}

func (r *response) end(err error) {
	r.err = err
	r.reusable = r.stop() && err == io.EOF && r.reusable && r.conn.in.Buffered() == 0
	if !r.held {
		r.free()
	}
	<-r.pool.slots[r.lane]
}

func (r *response) free() {
	if r.reusable {
		r.pool.put(r.conn)
	} else {
		r.conn.abort()
	}
}

// drainAndHold ends the exchange, but keeps its connection from the next one until free is called.
func (r *response) drainAndHold() error {
	r.held = true
	_, err := io.Copy(io.Discard, r)
	return err
}
