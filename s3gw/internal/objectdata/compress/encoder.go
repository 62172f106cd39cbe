package compress

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// heldBytesMax is how much of the stream Length produces in order to find its end.
	heldBytesMax = 1 << 20
	// A block is stored as it is unless it shrinks by 1/savingMin: every read would pay for less.
	savingMin = 32
	// emptyReadsMax is how often in a row a source may return nothing without an error.
	emptyReadsMax = 100
)

// Encoder is a reader of the stream of some content. It reads its source only within its methods.
type Encoder struct {
	src      io.Reader
	expected int64
	consumed uint64 // bytes of src
	srcErr   error  // io.EOF once src has ended well

	pipeline pipeline
	layout   Layout // of what has left the pipeline
	index    []byte
	complete bool // the stream's last byte is in out, or was read

	out  []output
	held int // memory of out
}

// output is a finished part of the stream.
type output struct {
	header, payload []byte  // what is left of them
	buf             *buffer // of the payload; nil for the index
}

// NewEncoder returns the stream of src's content. size is the expected length of the content, or
// -1. It affects only speed and memory.
func NewEncoder(src io.Reader, size int64) *Encoder { return &Encoder{src: src, expected: size} }

// Layout returns the stream's layout, once all of it was read or Length has found its end.
func (e *Encoder) Layout() Layout { return e.layout }

// Length returns the length of the stream if it is short, and otherwise -1. It always finds the
// length for content of up to 1 MiB whose size was given. Call it before Read. Its errors are
// those of the source.
func (e *Encoder) Length() (int64, error) {
	for !e.complete {
		if !e.endIsNear() {
			return -1, nil
		}
		if err := e.advance(); err != nil {
			return 0, err
		}
	}
	return int64(e.layout.Stored), nil
}

// endIsNear reports whether Length should go on.
func (e *Encoder) endIsNear() bool {
	switch {
	case e.srcErr != nil, int64(e.consumed) == e.expected:
		return true
	case e.expected <= heldBytesMax && int64(e.consumed) < e.expected:
		return true
	case e.expected > heldBytesMax && e.layout.Plain > 0: // probably nothing shrinks
		return false
	}
	return e.held < heldBytesMax
}

// Read implements io.Reader. Its errors are those of the source.
func (e *Encoder) Read(p []byte) (int, error) {
	for len(e.out) == 0 {
		if e.complete {
			return 0, io.EOF
		}
		if err := e.advance(); err != nil {
			return 0, err
		}
	}
	o := &e.out[0]
	h := copy(p, o.header)
	n := copy(p[h:], o.payload)
	o.header, o.payload = o.header[h:], o.payload[n:]
	if len(o.payload) == 0 {
		if o.buf != nil {
			e.held -= cap(o.buf.b)
			o.buf.release()
		}
		e.out = slices.Delete(e.out, 0, 1)
	}
	return h + n, nil
}

// advance appends the next block to the output, or completes the stream.
func (e *Encoder) advance() error {
	for e.srcErr == nil && e.pipeline.wantsBlock() {
		e.readBlock()
	}
	if e.srcErr != nil && e.srcErr != io.EOF {
		return e.srcErr
	}
	b := e.pipeline.take()
	if b == nil {
		if len(e.index) > 0 {
			e.out = append(e.out, output{payload: e.index})
			e.layout.Stored += uint64(len(e.index))
		}
		e.complete = true
		return nil
	}
	o := output{payload: b.buf.b, buf: b.buf}
	if b.kind == kindRaw && !e.layout.Compressed() {
		e.layout.Plain += uint64(b.bytes)
	} else {
		if e.layout.Compressed() {
			e.index = binary.LittleEndian.AppendUint64(e.index, e.layout.Stored)
		}
		if b.kind == kindRaw { // only now is it known not to be part of the prefix
			b.sum = b.checksum()
		}
		o.header = binary.LittleEndian.AppendUint32(make([]byte, 0, headerBytes), uint32(len(o.payload))<<8|uint32(b.kind))
		o.header = binary.LittleEndian.AppendUint32(o.header, b.sum)
	}
	e.layout.Bytes += uint64(b.bytes)
	e.layout.Stored += uint64(len(o.header) + len(o.payload))
	e.out, e.held = append(e.out, o), e.held+cap(b.buf.b)
	return nil
}

// readBlock puts the source's next block into the pipeline, if there is one.
func (e *Encoder) readBlock() {
	size := BlockBytes
	if left := e.expected - int64(e.consumed); left >= 0 && left < BlockBytes {
		size = int(left) + 1 // one more, to see the end
	}
	buf := newBuffer(size)
	n := e.fill(buf.b)
	if e.srcErr == nil && n < BlockBytes { // longer than expected
		short := buf
		buf = newBuffer(BlockBytes)
		copy(buf.b, short.b)
		short.release()
		n += e.fill(buf.b[n:])
	}
	if e.srcErr != nil && e.srcErr != io.EOF {
		return // not pooled: a source that failed may not be done with the buffer
	}
	if n == 0 {
		buf.release()
		return
	}
	buf.b = buf.b[:n]
	b := &block{number: e.consumed / BlockBytes, bytes: n, buf: buf, kind: kindRaw}
	e.consumed += uint64(n)
	if mayShrink(buf.b) {
		e.pipeline.start(b, shrink, e.srcErr == nil && int64(e.consumed) != e.expected)
	} else {
		e.pipeline.add(b)
	}
}

// fill reads until p is full or the source returns an error. Unlike io.ReadFull, it keeps an error
// that comes with the last bytes, and tells the source's end from its io.ErrUnexpectedEOF.
func (e *Encoder) fill(p []byte) (n int) {
	for empty := 0; n < len(p) && e.srcErr == nil; {
		var got int
		got, e.srcErr = e.src.Read(p[n:])
		n += got
		empty++
		if got > 0 {
			empty = 0
		}
		if empty == emptyReadsMax && e.srcErr == nil {
			e.srcErr = io.ErrNoProgress
		}
	}
	return n
}

// compressor is the state that compresses one block at a time.
type compressor struct {
	zstd *zstd.Encoder
	out  bytes.Buffer
}

var idleCompressors = sync.Pool{New: func() any {
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(BlockBytes), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true),
		zstd.WithAllLitEntropyCompression(true)) // for base64 and hex, which have no repeats
	if err != nil {
		panic(err) // the options are constant
	}
	return &compressor{zstd: z}
}}

// shrink replaces a block's content by its compressed form, if that saves enough.
func shrink(b *block) {
	c := idleCompressors.Get().(*compressor)
	defer idleCompressors.Put(c)
	// Not EncodeAll: it makes a channel on first use, which ties the state to one test in virtual time.
	c.out.Reset()
	c.zstd.ResetContentSize(&c.out, int64(b.bytes))
	if _, err := c.zstd.Write(b.buf.b); err != nil || c.zstd.Close() != nil {
		return // a block can always be stored as it is
	}
	if c.out.Len()+headerBytes+entryBytes > b.bytes-b.bytes/savingMin {
		return
	}
	b.kind, b.sum = kindZstd, b.checksum()
	b.buf.release()
	b.buf = newBuffer(c.out.Len())
	copy(b.buf.b, c.out.Bytes())
}
