package transport

import (
	"context"
	"io"
	"sync/atomic"
	"time"

	"ashlar"
)

// A sparse upload can go without a frame for minutes although its source is busy: 400 MB of zeros
// compress to one frame. Waiting for its body is therefore no stall. The caller watches the source,
// and TCP's keep-alive ends the connection of a caller that is gone.

const (
	// sparseHeader is present with Call.Sparse.
	sparseHeader = "Ashlar-Sparse"
	// sparseStallMax is how long a host waits for a frame of a sparse upload.
	sparseStallMax = time.Hour
)

// sparseBody knows whether a Read is under way.
type sparseBody struct {
	body    io.Reader
	reading atomic.Bool
}

// newSparseBody returns a body that calls tick now and then during a long Read, until ctx ends.
func newSparseBody(ctx context.Context, body io.Reader, tick func()) *sparseBody {
	b := &sparseBody{body: body}
	go func() {
		for ashlar.Sleep(ctx, stallMax/4) == nil {
			if b.reading.Load() {
				tick()
			}
		}
	}()
	return b
}

func (b *sparseBody) Read(p []byte) (int, error) {
	b.reading.Store(true)
	defer b.reading.Store(false)
	return b.body.Read(p)
}
