package compress

import (
	"math/bits"
	"sync"
)

const (
	smallestBufferBits = 10
	// bufferSlack is spare capacity, with which zstd decodes in wider steps.
	bufferSlack = 64
)

// buffer is pooled memory of up to BlockBytes.
type buffer struct {
	b     []byte
	class int
}

// idleBuffers has a pool for each power of two, so that a short body takes little memory.
var idleBuffers [9]sync.Pool

// newBuffer returns a buffer of 0 < n ≤ BlockBytes bytes, which may hold old content.
func newBuffer(n int) *buffer {
	class := bits.Len(uint(n-1) >> smallestBufferBits)
	buf, _ := idleBuffers[class].Get().(*buffer)
	if buf == nil {
		buf = &buffer{b: make([]byte, 1<<(smallestBufferBits+class)+bufferSlack), class: class}
	}
	buf.b = buf.b[:n]
	return buf
}

func (buf *buffer) release() { idleBuffers[buf.class].Put(buf) }
