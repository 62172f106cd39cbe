package compress

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Constants of the format.
const (
	Version = 1
	// BlockBytes lets a short range that touches two blocks stay well below 1 MiB, with its
	// index entries and the encryption packages around both.
	BlockBytes = 256 << 10

	headerBytes = 8
	entryBytes  = 8
	kindRaw     = Version << 4
	kindZstd    = Version<<4 | 1
	// contentBytesMax is far above any object, and keeps the arithmetic from overflowing.
	contentBytesMax = 1 << 56
)

// ErrDamaged means that a stream or its layout is not what an Encoder produced.
var ErrDamaged = errors.New("compressed content is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Layout has the lengths that are needed to read a stream. All three are equal for content that
// is stored as it is.
type Layout struct {
	Bytes  uint64 // of the content
	Plain  uint64 // of its prefix
	Stored uint64 // of the stream
}

// Compressed reports whether the stream differs from its content.
func (l Layout) Compressed() bool { return l.Plain < l.Bytes }

// frames returns the number of blocks after the prefix.
func (l Layout) frames() uint64 { return (l.Bytes - l.Plain + BlockBytes - 1) / BlockBytes }

// indexStart returns the offset of the index in a compressed stream.
func (l Layout) indexStart() uint64 { return l.Stored - (l.frames()-1)*entryBytes }

// Check returns ErrDamaged if no stream has this layout.
func (l Layout) Check() error {
	possible := l.Plain == l.Bytes && l.Stored == l.Bytes
	if l.Compressed() && l.Bytes <= contentBytesMax && l.Plain%BlockBytes == 0 {
		overhead := l.frames()*(headerBytes+entryBytes) - entryBytes
		possible = l.Stored >= l.Plain+overhead+l.frames() && l.Stored <= l.Bytes+overhead
	}
	if !possible {
		return damaged("impossible lengths %+v", l)
	}
	return nil
}

func (l Layout) checkRange(off, length uint64) error {
	if length == 0 || off >= l.Bytes || length > l.Bytes-off {
		return fmt.Errorf("compress: no range of %d bytes at %d in %d bytes", length, off, l.Bytes)
	}
	return l.Check()
}

// framesOf returns the frames [first, end) of a range that ends after the prefix.
func (l Layout) framesOf(off, length uint64) (first, end uint64) {
	return (max(off, l.Plain) - l.Plain) / BlockBytes, (off+length-1-l.Plain)/BlockBytes + 1
}

// IndexRange returns the part of the stream that Locate needs for a range of the content. n is 0
// if it needs none.
func (l Layout) IndexRange(off, length uint64) (at, n uint64) {
	if l.checkRange(off, length) != nil || off+length <= l.Plain {
		return 0, 0
	}
	// The layout says where the first frame starts and where the last one ends.
	low, high := l.framesOf(off, length)
	if low == 0 {
		low = high
	}
	if low == l.frames() {
		return 0, 0
	}
	if high == l.frames() {
		high = low
	}
	return l.indexStart() + (low-1)*entryBytes, (high - low + 1) * entryBytes
}

// Span is the part of a stream that a range of its content needs.
type Span struct {
	Off, Length uint64 // in the stream
	layout      Layout
	from, to    uint64 // the range, in the content
	indexBytes  uint64 // at its end, which the Decoder compares with the frames
}

// Whole returns the span of the entire stream. Its Decoder yields all content, and ends with io.EOF
// only if the index is right too.
func (l Layout) Whole() (Span, error) {
	if err := l.Check(); err != nil {
		return Span{}, err
	}
	s := Span{Length: l.Stored, layout: l, to: l.Bytes}
	if l.Compressed() {
		s.indexBytes = l.Stored - l.indexStart()
	}
	return s, nil
}

// Locate returns the span of length > 0 bytes of content from off. index has the bytes that
// IndexRange names. A wrong entry that is not rejected here is detected by the Decoder.
func (l Layout) Locate(off, length uint64, index []byte) (Span, error) {
	if err := l.checkRange(off, length); err != nil {
		return Span{}, err
	}
	if _, n := l.IndexRange(off, length); n != uint64(len(index)) {
		return Span{}, fmt.Errorf("compress: %d bytes of the index, want %d", len(index), n)
	}
	s := Span{Off: off, Length: length, layout: l, from: off, to: off + length}
	if s.to <= l.Plain {
		return s, nil
	}
	first, end := l.framesOf(off, length)
	start, stop := l.Plain, l.indexStart()
	if first > 0 {
		start = binary.LittleEndian.Uint64(index)
	}
	if end < l.frames() {
		stop = binary.LittleEndian.Uint64(index[len(index)-entryBytes:])
	}
	if start < l.Plain || start >= stop || stop > l.indexStart() || stop-start > (end-first)*(headerBytes+BlockBytes) {
		return Span{}, damaged("the index puts frames %d to %d at bytes %d to %d", first, end-1, start, stop)
	}
	if off >= l.Plain {
		s.Off = start
	}
	s.Length = stop - s.Off
	return s, nil
}
