package store

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"slices"

	"ashlar"
	"ashlar/daemon/wire"
)

// A download may outlast the trash's grace period. That ends it if its version was deleted, but
// must not if the version was only rewritten: it continues with the new extents.

// storedReader streams bytes of an object as they are stored.
type storedReader struct {
	s         *Store
	ctx       context.Context
	o         *Object
	extents   *[]ashlar.Extent // all of the object, the newest that are known
	off, left uint64           // in their concatenation
	cur       io.ReadCloser
}

// directReader keeps the WriteTo of a stream that has one.
type directReader struct{ *storedReader }

// readExtents streams a range of the concatenation of an object's extents. It replaces the list
// if it finds that the version was rewritten.
func (s *Store) readExtents(ctx context.Context, o *Object, extents *[]ashlar.Extent, off, length uint64) (io.ReadCloser, error) {
	r := &storedReader{s: s, ctx: ctx, o: o, extents: extents, off: off, left: length}
	if err := r.open(); err != nil && !r.reopen() {
		return nil, err
	}
	if _, direct := r.cur.(io.WriterTo); direct {
		return directReader{r}, nil
	}
	return r, nil
}

func (r *storedReader) open() error {
	extents, off := overlapping(*r.extents, r.off, r.left)
	next, err := r.s.data.Read(r.ctx, r.o.Bucket, r.o.Key, extents, off, r.left)
	if err != nil {
		return err
	}
	if r.cur != nil {
		r.cur.Close()
	}
	r.cur = next
	return nil
}

// reopen reports whether the version has other extents now, from which the stream continues.
func (r *storedReader) reopen() bool {
	if r.left == 0 || r.o.bucketName == "" || r.ctx.Err() != nil {
		return false
	}
	now, err := r.s.headObject(r.ctx, r.o.bucketName, r.o.Key, cmp.Or(r.o.Version, NullVersion))
	same := err == nil && now.Bucket == r.o.Bucket && now.ETag == r.o.ETag && now.Modified.Equal(r.o.Modified) &&
		bytes.Equal(now.sealing.salts, r.o.sealing.salts) &&
		slices.EqualFunc(now.Extents, *r.extents, func(a, b ashlar.Extent) bool { return a.Part == b.Part && a.Bytes == b.Bytes })
	if !same || slices.Equal(now.Extents, *r.extents) {
		return false
	}
	*r.extents = now.Extents
	return r.open() == nil
}

func (r *storedReader) advance(n int64) { r.off, r.left = r.off+uint64(n), r.left-uint64(n) }

func (r *storedReader) Read(p []byte) (int, error) {
	return r.next(func() (int, error) { return r.cur.Read(p) })
}

// Lend implements wire.Lender.
func (r *storedReader) Lend(p []byte, use func([]byte)) (int, error) {
	return r.next(func() (int, error) { return wire.Lend(r.cur, p, use) })
}

func (r *storedReader) next(read func() (int, error)) (int, error) {
	for {
		n, err := read()
		if r.advance(int64(n)); err == nil || err == io.EOF || !r.reopen() {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

func (r *storedReader) Close() error { return r.cur.Close() }

func (r directReader) WriteTo(w io.Writer) (sum int64, err error) {
	for {
		n, err := io.Copy(w, r.cur)
		sum += n
		if r.advance(n); err == nil || !r.reopen() {
			return sum, err
		}
	}
}
