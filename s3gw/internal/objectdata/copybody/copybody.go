// Package copybody makes a store.Body of bytes that do not come from a client: the source of a copy, or
// a file that the gateway has produced. It computes their digests, and has none to verify.
//
// The length is stated in advance, because the store chooses the path of a write by it. A source that
// ends early fails the write, so a truncated copy is never committed.
package copybody

import (
	"bytes"
	"hash"
	"io"

	"ashlar/s3gw/md5lanes"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// Body implements store.Body.
type Body struct {
	src    io.Reader
	length uint64
	seen   uint64
	md5    hash.Hash
	alg    *s3.Algorithm // nil: no checksum
	sum    hash.Hash
	err    error
}

// New returns the next length bytes of src, with a checksum of alg unless that is nil.
func New(src io.Reader, length uint64, alg *s3.Algorithm) *Body {
	b := &Body{src: src, length: length, md5: md5lanes.New(), alg: alg}
	if alg != nil {
		b.sum = alg.New()
	}
	return b
}

// Of returns content with the checksum that S3 gives to objects by default.
func Of(content []byte) *Body {
	return New(bytes.NewReader(content), uint64(len(content)), s3.AlgorithmOf(store.CRC64NVME))
}

// Bytes returns the length.
func (b *Body) Bytes() int64 { return int64(b.length) }

// Algorithm returns the name of the checksum's algorithm, or "" if there is none.
func (b *Body) Algorithm() string {
	if b.alg == nil {
		return ""
	}
	return b.alg.Name
}

// Sums returns the MD5 and the checksum. It panics unless Read has returned io.EOF.
func (b *Body) Sums() (sum [16]byte, checksum *store.Checksum) {
	if b.err != io.EOF {
		panic("s3gw: Sums of a copy that has not ended well")
	}
	b.md5.Sum(sum[:0])
	if b.alg != nil {
		checksum = &store.Checksum{Algorithm: b.alg.Name, Value: b.sum.Sum(nil)}
	}
	return sum, checksum
}

// Read ends with io.ErrUnexpectedEOF if the source is shorter than it said.
func (b *Body) Read(p []byte) (int, error) {
	if b.err == nil && b.seen == b.length {
		b.err = io.EOF
	}
	if b.err != nil {
		return 0, b.err
	}
	p = p[:min(uint64(len(p)), b.length-b.seen)]
	n, err := b.src.Read(p)
	b.md5.Write(p[:n])
	if b.sum != nil {
		b.sum.Write(p[:n])
	}
	b.seen += uint64(n)
	switch {
	case b.seen == b.length:
		b.err = io.EOF
	case err == io.EOF:
		b.err = &s3.Error{Code: s3.InternalError, Err: io.ErrUnexpectedEOF}
	case err != nil:
		b.err = err
	}
	return n, b.err
}
