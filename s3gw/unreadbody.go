package s3gw

import (
	"io"
	"net/http"
	"time"

	"ashlar"
	"ashlar/s3gw/s3"
)

// bodyBounds bound what is read of a body that was refused: discard before the answer,
// linger after it.
type bodyBounds struct {
	discardBytes, lingerBytes int64
	discard, linger           time.Duration
}

// refusedBounds let go the parts that clients upload, which seldom have more than 64 MiB.
var refusedBounds = bodyBounds{discardBytes: 64 * ashlar.MiB, discard: 10 * time.Second, lingerBytes: 64 * ashlar.MiB, linger: 2 * time.Second}

// discardBody reads a body that is refused, if it is not long, so that the next request on
// the connection is understood. It reports whether it came to the end. A client that asked
// for 100 Continue and is refused instead keeps its body; a proxy in front of us goes on to
// wait for it, and takes the client's next request for it.
func (c *call) discardBody(e *s3.Error) bool {
	if c.r.ContentLength > c.s.refused.discardBytes || e.Code == s3.RequestTimeout {
		return false
	}
	// Not supported by a recorder, whose bodies are there.
	_ = http.NewResponseController(c.w).SetReadDeadline(time.Now().Add(c.s.refused.discard))
	c.s.inflight.Add(-1) // it holds nothing that others could need
	defer c.s.inflight.Add(1)
	_, err := io.CopyN(io.Discard, c.r.Body, c.s.refused.discardBytes+1)
	return err == io.EOF
}

// linger lets the client take the answer before the connection goes. A server
// that closes on a client that still sends makes the client's system drop the
// answer with the connection. net/http lingers by itself, but not for a request
// with Expect: 100-continue, and the AWS SDK for Go sends that without waiting.
func (c *call) linger() {
	control := http.NewResponseController(c.w)
	if control.Flush() != nil || control.SetReadDeadline(time.Now().Add(c.s.refused.linger)) != nil {
		return
	}
	_, _ = io.CopyN(io.Discard, c.r.Body, c.s.refused.lingerBytes) // whatever ends it, the connection is done
}

// unreadBody reports whether the client may still be sending a body that
// nobody will read.
func (c *call) unreadBody() bool {
	return c.r.ContentLength != 0 && (c.body == nil || !c.body.ended()) && !c.formRead && c.bulk == nil
}
