package s3gw

import (
	"bytes"
	"encoding/json"
	"errors"
	"net/http"
	"sync/atomic"

	"ashlar/s3gw/s3"
)

const (
	// streamsMax bounds the answers in lines that one gateway gives at once, for each operation.
	streamsMax = 64
	// linesBatchBytes is how much is gathered before it is written.
	linesBatchBytes = 64 << 10
)

// errStreamOver says that the client has left, or that the gateway is stopping.
var errStreamOver = errors.New("the answer is over")

// lines is an answer of one JSON value a line. Its head is sent with the first flush, so an
// early error is an ordinary answer of S3.
type lines struct {
	c       *call
	buf     bytes.Buffer
	encoder *json.Encoder
}

// answerLines answers with what write gives. An answer may end early, so its last line must
// say that it is complete.
func (c *call) answerLines(write func(*lines) error) error {
	counter, _ := c.s.streams.LoadOrStore(c.route.op, new(atomic.Int64))
	streams := counter.(*atomic.Int64)
	defer streams.Add(-1)
	if streams.Add(1) > streamsMax {
		return &s3.Error{Code: s3.SlowDown, Message: "This gateway serves as many requests of this kind as it may. Try again, or ask another one.", RetryAfterSeconds: 1}
	}
	l := &lines{c: c}
	l.encoder = json.NewEncoder(&l.buf)
	l.encoder.SetEscapeHTML(false)
	err := write(l)
	if err == nil {
		err = l.Flush()
	}
	if err == nil || errors.Is(err, errStreamOver) || c.wrote && c.ctx.Err() != nil {
		return nil
	}
	return withBucket(err, c.bucket)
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
