package s3gw

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"time"

	"ashlar"
	"ashlar/s3gw/s3"
)

// bodyBounds bound how much is read of the body of a rejected request: discard applies before the
// response, linger after it.
type bodyBounds struct {
	discardBytes, lingerBytes int64
	discard, linger           time.Duration
}

// refusedBounds are large enough for the parts that clients upload, which seldom exceed 64 MiB.
var refusedBounds = bodyBounds{discardBytes: 64 * ashlar.MiB, discard: 10 * time.Second, lingerBytes: 64 * ashlar.MiB, linger: 2 * time.Second}

// discardBody reads and drops the body of a rejected request, unless it is long, so that the next request
// on the connection is understood. It reports whether it reached the end.
//
// A client that asked for 100 Continue and is rejected instead does not send its body. A proxy in front of
// the gateway still waits for that body, and mistakes the client's next request for it.
func (c *call) discardBody(e *s3.Error) bool {
	if c.r.ContentLength > c.s.refused.discardBytes || e.Code == s3.RequestTimeout {
		return false
	}
	c.memory.Release() // it holds nothing that others could need
	return c.drop(c.s.refused.discardBytes+1, c.s.refused.discard) == io.EOF
}

// drop reads that many bytes of the body, within a time that excludes the waits for the request's pace.
func (c *call) drop(bytes int64, within time.Duration) error {
	deadline := time.Now().Add(within - time.Duration(c.costs.waited.Load()))
	for ; bytes > 0; bytes -= transferStep {
		// A test's recorder supports no deadline, but its body is in memory.
		_ = http.NewResponseController(c.w).SetReadDeadline(deadline.Add(time.Duration(c.costs.waited.Load())))
		n, err := io.CopyN(io.Discard, c.r.Body, min(bytes, transferStep))
		if err = cmp.Or(err, c.spendOnBytes(int(n))); err != nil {
			return err
		}
	}
	return nil
}

// linger lets the client read the response before the connection is closed. If a server closes while the
// client still sends, the client's kernel drops the response with the connection.
func (c *call) linger() {
	control := http.NewResponseController(c.w)
	if control.Flush() != nil || control.SetReadDeadline(time.Now().Add(c.s.refused.linger)) != nil {
		return
	}
	c.bodyClosed = errors.Is(c.drop(c.s.refused.lingerBytes, c.s.refused.linger), http.ErrBodyReadAfterClose)
}

// drainConnection lingers for a request whose body net/http has closed. That happens if the response to
// Expect: 100-continue comes without a 100, but the AWS SDK for Go sends the body without waiting for one.
//
// It must run after the request is recorded, because a server that stops does not wait for a hijacked
// connection.
func (c *call) drainConnection() {
	if !c.bodyClosed {
		return
	}
	conn, buffered, err := http.NewResponseController(c.w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	if conn.SetReadDeadline(time.Now().Add(c.s.refused.linger)) == nil {
		_, _ = io.CopyN(io.Discard, buffered, c.s.refused.lingerBytes) // whatever ends it, the connection is done
	}
}

// unreadBody reports whether the client may still be sending a body that
// nobody will read.
func (c *call) unreadBody() bool {
	return c.r.ContentLength != 0 && (c.body == nil || !c.body.ended()) && !c.formRead && c.bulk == nil
}
