package store

import (
	"cmp"
	"context"
	"io"
	"slices"

	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/objectdata/content"
)

// A download may outlast the trash's grace period. That ends it if its version was deleted, but
// must not if the version was only rewritten: it continues with the new extents,
// which may be compressed differently. The data key of a version stays.

// download streams a range of an object's content.
type download struct {
	s         *Store
	ctx       context.Context
	o         *Object
	content   content.Content // the newest that is known
	off, left uint64
	cur       io.ReadCloser
}

// directDownload keeps the WriteTo of a stream that has one.
type directDownload struct{ *download }

// download opens a range of an object whose data key, if it has one, is open.
func (s *Store) download(ctx context.Context, o *Object, off, length uint64) (io.ReadCloser, error) {
	r := &download{s: s, ctx: ctx, o: o, content: o.content, off: off, left: length}
	r.content.Extents, r.content.Encrypted = o.Extents, o.Encryption != nil // a caller may have set these fields
	if err := r.open(); err != nil && !r.reopen() {
		return nil, err
	}
	if _, direct := r.cur.(io.WriterTo); direct {
		return directDownload{r}, nil
	}
	return r, nil
}

func (r *download) open() error {
	next, err := r.s.data.Open(r.ctx, r.o.Bucket, r.o.Key, r.content, r.o.sealing.data, r.off, r.left)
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
func (r *download) reopen() bool {
	if r.left == 0 || r.o.bucketName == "" || r.ctx.Err() != nil {
		return false
	}
	now, err := r.s.headObject(r.ctx, r.o.bucketName, r.o.Key, cmp.Or(r.o.Version, NullVersion))
	same := err == nil && now.Bucket == r.o.Bucket && now.ETag == r.o.ETag && now.Modified.Equal(r.o.Modified) &&
		now.Bytes == r.o.Bytes && slices.Equal(now.PartBytes, r.o.PartBytes) && now.content.Encrypted == r.content.Encrypted
	if !same || slices.Equal(now.Extents, r.content.Extents) {
		return false
	}
	r.content = now.content
	return r.open() == nil
}

func (r *download) advance(n int64) { r.off, r.left = r.off+uint64(n), r.left-uint64(n) }

func (r *download) Read(p []byte) (int, error) {
	return r.next(func() (int, error) { return r.cur.Read(p) })
}

// Lend implements wire.Lender.
func (r *download) Lend(p []byte, use func([]byte)) (int, error) {
	return r.next(func() (int, error) { return wire.Lend(r.cur, p, use) })
}

func (r *download) next(read func() (int, error)) (int, error) {
	for {
		n, err := read()
		r.advance(int64(n))
		if err == nil || err == io.EOF || !r.reopen() {
			return n, err
		}
		if n > 0 {
			return n, nil
		}
	}
}

func (r *download) Close() error { return r.cur.Close() }

func (r directDownload) WriteTo(w io.Writer) (sum int64, err error) {
	for {
		n, err := io.Copy(w, r.cur)
		sum += n
		r.advance(n)
		if err == nil || !r.reopen() {
			return sum, err
		}
	}
}
