package compress

import (
	"bytes"
	"encoding/binary"
	"io"

	"github.com/klauspost/compress/zstd"
)

// expander decodes one block for each core at a time. It takes its memory on first use.
var expander = func() *zstd.Decoder {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true),
		zstd.WithDecoderMaxWindow(2*BlockBytes), zstd.WithDecoderMaxMemory(2*BlockBytes))
	if err != nil {
		panic(err) // the options are constant
	}
	return z
}()

// Decoder is a reader of the content of a span. It reads its source only within its methods, and
// never past the span. Its errors are ErrDamaged, those of the source, and io.ErrUnexpectedEOF if
// the source ends early.
type Decoder struct {
	src    io.Reader
	span   Span
	next   uint64 // offset in the content of the next block to read
	unread uint64 // bytes of the span
	srcErr error  // why no more blocks are read; io.EOF at the span's end
	header [headerBytes]byte
	index  []byte // of the frames that were read, if the span has one

	pipeline pipeline
	offset   uint64  // in the content, of the next block to leave the pipeline
	current  *buffer // holds out
	out      []byte
	err      error
}

// NewDecoder returns the range that s was located for. src yields the span's bytes of the stream.
func NewDecoder(src io.Reader, s Span) *Decoder {
	start := s.from
	if start >= s.layout.Plain {
		start -= start % BlockBytes
	}
	return &Decoder{src: src, span: s, next: start, offset: start, unread: s.Length}
}

// Read implements io.Reader.
func (d *Decoder) Read(p []byte) (int, error) {
	if err := d.advance(); err != nil {
		return 0, err
	}
	n := copy(p, d.out)
	d.consume(n)
	return n, nil
}

// WriteTo implements io.WriterTo, which saves a copy.
func (d *Decoder) WriteTo(w io.Writer) (written int64, err error) {
	for err == nil {
		if err = d.advance(); err == io.EOF {
			return written, nil
		} else if err == nil {
			var n int
			n, err = w.Write(d.out)
			written += int64(n)
			d.consume(n)
		}
	}
	return written, err
}

func (d *Decoder) consume(n int) {
	d.out = d.out[n:]
	if len(d.out) == 0 {
		d.current.release()
		d.current, d.out = nil, nil
	}
}

// advance makes out hold the next bytes of the range.
func (d *Decoder) advance() error {
	if len(d.out) > 0 || d.err != nil {
		return d.err
	}
	for d.srcErr == nil && d.pipeline.wantsBlock() {
		d.srcErr = d.readBlock()
	}
	b := d.pipeline.take()
	switch {
	case b == nil:
		d.err = d.srcErr
	case b.err != nil:
		d.err = b.err
	default:
		start := d.offset
		d.offset += uint64(b.bytes)
		d.current, d.out = b.buf, b.buf.b[max(start, d.span.from)-start:min(d.offset, d.span.to)-start]
	}
	return d.err
}

// readBlock puts the next frame, or the next bytes of the prefix, into the pipeline.
func (d *Decoder) readBlock() error {
	l := d.span.layout
	if d.next >= d.span.to {
		return d.finish()
	}
	if d.next < l.Plain {
		buf := newBuffer(int(min(l.Plain-d.next, d.span.to-d.next, BlockBytes)))
		if err := d.read(buf.b); err != nil {
			return err
		}
		d.next += uint64(len(buf.b))
		d.pipeline.add(&block{bytes: len(buf.b), buf: buf})
		return nil
	}
	if d.span.indexBytes > 0 && d.next > l.Plain {
		d.index = binary.LittleEndian.AppendUint64(d.index, d.span.Length-d.unread)
	}
	if err := d.read(d.header[:]); err != nil {
		return err
	}
	b := &block{
		number: d.next / BlockBytes, bytes: int(min(l.Bytes-d.next, BlockBytes)),
		kind: d.header[0], sum: binary.LittleEndian.Uint32(d.header[4:]),
	}
	stored := int(binary.LittleEndian.Uint32(d.header[:]) >> 8)
	if valid := b.kind == kindRaw && stored == b.bytes || b.kind == kindZstd && stored > 0 && stored < b.bytes; !valid {
		return damaged("block %d of %d bytes has kind %#x and %d stored bytes", b.number, b.bytes, b.kind, stored)
	}
	b.buf = newBuffer(stored)
	if err := d.read(b.buf.b); err != nil {
		return err
	}
	d.next += uint64(b.bytes)
	more := d.next < d.span.to
	if !more && d.unread > d.span.indexBytes {
		return damaged("block %d ends %d bytes early", b.number, d.unread-d.span.indexBytes)
	}
	d.pipeline.start(b, expand, more && b.kind == kindZstd)
	return nil
}

// finish returns io.EOF, unless the span ends with an index that does not fit its frames.
func (d *Decoder) finish() error {
	stored := make([]byte, d.span.indexBytes)
	if err := d.read(stored); err != nil {
		return err
	}
	if !bytes.Equal(stored, d.index) {
		return damaged("the index does not have the offsets of the frames")
	}
	return io.EOF
}

// read fills p from the span.
func (d *Decoder) read(p []byte) error {
	if uint64(len(p)) > d.unread {
		return damaged("block %d ends late", d.next/BlockBytes)
	}
	d.unread -= uint64(len(p))
	_, err := io.ReadFull(d.src, p)
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// expand replaces a frame's payload by its content, and verifies that.
func expand(b *block) {
	if b.kind == kindZstd {
		payload := b.buf
		defer payload.release()
		b.buf = newBuffer(b.bytes)
		content, err := expander.DecodeAll(payload.b, b.buf.b[:0:b.bytes+bufferSlack])
		if err != nil {
			b.err = damaged("block %d: %v", b.number, err)
			return
		}
		if len(content) != b.bytes {
			b.err = damaged("block %d has %d bytes, want %d", b.number, len(content), b.bytes)
			return
		}
		copy(b.buf.b, content) // moves nothing unless zstd chose other memory
	}
	if b.checksum() != b.sum {
		b.err = damaged("block %d has a wrong checksum", b.number)
	}
}
