package s3gw

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"

	"ashlar/s3gw/internal/limits/ratelimit"
	"ashlar/s3gw/s3"
)

// linesBatchBytes is how much is gathered before it is written.
const linesBatchBytes = 64 << 10

// errStreamOver says that the client has left, or that the gateway is stopping.
var errStreamOver = errors.New("the response has ended")

// lines is a response with one JSON value in each line. Its headers are sent with the first flush, so an
// earlier error becomes an ordinary S3 error response.
type lines struct {
	c       *call
	buf     bytes.Buffer
	encoder *json.Encoder
	guard   *guard
	now     *call // see reader
}

// respondWithLines responds with the lines that write produces. Such a response may end early, so its last
// line must say that it is complete.
func (c *call) respondWithLines(write func(*lines) error) error {
	reader := ratelimit.Reader{Operation: c.route.op, Account: c.who.Account.Canonical, User: c.payer()}
	if !c.s.streams.Open(reader) {
		return &s3.Error{Code: s3.SlowDown, Message: "This gateway serves as many requests of this kind as it may. Try again, or ask another one.", RetryAfterSeconds: 1}
	}
	defer c.s.streams.Close(reader)
	l := &lines{c: c, guard: c.guard()}
	l.encoder = json.NewEncoder(&l.buf)
	l.encoder.SetEscapeHTML(false)
	err := write(l)
	if err == nil {
		err = l.Flush()
	}
	over := c.ctx.Err() != nil
	switch rejection := l.guard.stop(); {
	case err == nil:
		return nil
	case rejection != nil && !c.wrote:
		return rejection
	case rejection != nil:
		c.failed = rejection // the reader learns why when it asks again
		return nil
	case errors.Is(err, errStreamOver), c.wrote && over:
		return nil
	}
	return withBucket(err, c.bucket)
}

// reader returns the call that decides what the next line may disclose. It is renewed for
// every batch.
func (l *lines) reader() (now *call, err error) {
	if l.now == nil || l.buf.Len() == 0 {
		if now, err = l.guard.check(); err != nil {
			return nil, err
		}
		l.now = now
	}
	clear(l.now.subjects.of)
	return l.now, nil
}

// Line adds a value.
func (l *lines) Line(v any) error {
	if err := l.encoder.Encode(v); err != nil || l.buf.Len() < linesBatchBytes {
		return err
	}
	return l.Flush()
}

// Flush sends what was gathered.
func (l *lines) Flush() error {
	c := l.c
	if l.buf.Len() > 0 {
		if _, err := l.guard.check(); err != nil {
			return err
		}
	}
	if !c.wrote {
		c.set("Content-Type", "application/x-ndjson")
		c.set("X-Content-Type-Options", "nosniff")
		c.set("X-Accel-Buffering", "no") // else nginx holds lines back
		c.writeHead(http.StatusOK)
	}
	if !c.sendTrace(&l.buf) || c.s.stopping.Load() {
		return errStreamOver
	}
	return nil
}
