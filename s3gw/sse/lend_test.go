package sse

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

// lending is a stream whose memory is cut into parts of one length.
type lending struct {
	io.ReadCloser
	stream   []byte
	at, part int
}

func (l *lending) Lend(p []byte, use func([]byte)) (int, error) {
	n := min(len(p), len(l.stream)-l.at, l.part-l.at%l.part)
	if n == 0 {
		return 0, io.EOF
	}
	use(l.stream[l.at:][:n])
	l.at += n
	return n, nil
}

func TestLentPackages(t *testing.T) {
	k, salt, plain := NewKey(), NewSalt(), content(5*PackageBytes+9)
	stream := seal(t, plain, k, salt, nil)
	flipped := bytes.Clone(stream)
	flipped[2*fullBytes+3] ^= 1
	for _, part := range []int{1000, fullBytes, 2*fullBytes + 32, len(stream)} {
		for _, buffer := range []int{1000, fullBytes, 4*PackageBytes + tagBytes} {
			for _, c := range []struct {
				stream []byte
				end    int // of the content that may be returned
				err    error
			}{
				{stream, len(plain), nil},
				{flipped, 2 * PackageBytes, ErrContent},
				{stream[:3*fullBytes+1], 3 * PackageBytes, io.ErrUnexpectedEOF},
			} {
				src := &lending{stream: bytes.Clone(c.stream), part: part}
				var got bytes.Buffer
				r := NewOpener(src, SpanOf(uint64(len(stream)), 7, uint64(len(plain)-7)), k, salt, nil)
				_, err := io.CopyBuffer(struct{ io.Writer }{&got}, r, make([]byte, buffer))
				if !errors.Is(err, c.err) || !bytes.Equal(got.Bytes(), plain[7:c.end]) {
					t.Errorf("parts of %d into %d: %d bytes and %v, want %d and %v", part, buffer, got.Len(), err, c.end-7, c.err)
				}
				if !bytes.Equal(src.stream, c.stream) {
					t.Errorf("parts of %d into %d: the source's memory was changed", part, buffer)
				}
			}
		}
	}
}
