package content

import (
	"bytes"
	"errors"
	"io"

	"ashlar"
	"ashlar/s3gw/sse"
)

// Fetch streams a range of the concatenation of some extents, as they are stored.
type Fetch func(extents []ashlar.Extent, off, length uint64) (io.ReadCloser, error)

// Open streams a range of the content. The key is nil unless that is encrypted. Content that is stored
// as it is comes straight from fetch, with whatever else that reader can do.
func (c Content) Open(fetch Fetch, key *Key, off, length uint64) (io.ReadCloser, error) {
	switch {
	case length == 0:
		return io.NopCloser(bytes.NewReader(nil)), nil
	case !c.Encrypted:
		return c.stored(fetch, off, length)
	case len(c.Salts) != len(c.Extents)*sse.SaltBytes:
		return nil, ashlar.E("store: encryption", "", ashlar.Corrupt, errors.New("salts and extents differ in number"))
	}
	begin, _ := c.sealedRange(off)
	_, end := c.sealedRange(off + length - 1)
	if end == 0 {
		return nil, io.ErrUnexpectedEOF
	}
	src, err := c.stored(fetch, begin, end-begin)
	if err != nil {
		return nil, err
	}
	return &reader{c: c, key: key, src: src, off: off, left: length}, nil
}

// stored streams a range of the concatenation of all extents.
func (c Content) stored(fetch Fetch, off, length uint64) (io.ReadCloser, error) {
	extents, off := overlapping(c.Extents, off, length)
	return fetch(extents, off, length)
}

// overlapping returns the extents that hold bytes of the range, and the
// range's offset in their concatenation. A manifest of 10,000 parts need not
// travel for one of them.
func overlapping(extents []ashlar.Extent, off, length uint64) ([]ashlar.Extent, uint64) {
	first, at := 0, uint64(0)
	for first < len(extents) && at+extents[first].Bytes <= off {
		at += extents[first].Bytes
		first++
	}
	last, end := first, at
	for last < len(extents) && end < off+length {
		end += extents[last].Bytes
		last++
	}
	return extents[first:last], off - at
}

// sealedRange returns where the package with a byte of the content lies in the concatenation of
// the extents, or zeros if they are too short.
func (c Content) sealedRange(off uint64) (begin, end uint64) {
	for i, x := range c.Extents {
		n := c.PartBytes(i)
		if off < n {
			span := sse.SpanOf(x.Bytes, off, 1)
			return begin + span.Off, begin + span.Off + span.Length
		}
		off, begin = off-n, begin+x.Bytes
	}
	return 0, 0
}

// reader decrypts a range. Each extent is encrypted by itself, but all are read
// as one stream, so that the disks read the next part while this one is sent.
type reader struct {
	c    Content
	key  *Key
	src  io.ReadCloser
	next int    // the extent to open
	off  uint64 // of the range, in what is left from there on
	left uint64
	cur  io.Reader
	n    uint64 // that cur has still to give
}

// open continues with the next extent that holds bytes of the range; there is one.
func (r *reader) open() {
	for ; r.n == 0; r.next++ {
		n := r.c.PartBytes(r.next)
		if r.off >= n {
			r.off -= n
			continue
		}
		r.n = min(n-r.off, r.left)
		r.cur = sse.NewOpener(r.src, sse.SpanOf(r.c.Extents[r.next].Bytes, r.off, r.n), r.key.Data, r.c.salt(r.next), r.key.Place)
		r.off = 0
	}
}

func (r *reader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	r.open()
	n, err := r.cur.Read(p) // which yields r.n bytes at most
	r.n -= uint64(n)
	r.left -= uint64(n)
	switch {
	case errors.Is(err, sse.ErrContent):
		err = ashlar.E("store: encryption", string(r.key.Place[len(ashlar.BucketID{}):]), ashlar.Corrupt, err)
	case err == io.EOF && r.n > 0:
		err = io.ErrUnexpectedEOF
	case err == io.EOF:
		err = nil
	}
	return n, err
}

func (r *reader) Close() error { return r.src.Close() }
