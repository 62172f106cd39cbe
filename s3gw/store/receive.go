package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/catalog"
	"ashlar/s3gw/internal/rowconv"
	"ashlar/s3gw/internal/storeerr"
	"ashlar/s3gw/internal/stripeio"
	"ashlar/s3gw/sse"
)

// received is a body that was stored but is not referred to yet.
type received struct {
	stripeio.Written // at most one extent; none if the body was empty
	bytes            uint64
	md5              [16]byte
	sum              *Checksum
	salt             []byte // of the stream, if it is encrypted
}

// watched is a body under way: it counts, enforces the maximum, and keeps the
// body's own error, which says more than what becomes of it further down.
type watched struct {
	body Body
	max  uint64
	n    uint64
	err  error // what Read returned last, sticky
}

func (w *watched) Read(p []byte) (int, error) {
	if w.err != nil {
		return 0, w.err
	}
	n, err := w.body.Read(p)
	w.n += uint64(n)
	if w.n > w.max {
		n, err = 0, ErrEntityTooLarge
	}
	w.err = err
	return n, err
}

// finish reads to the end of the body: only there it is known that its digests
// are right, and a reader that knows the length may have stopped before.
func (w *watched) finish() error {
	var one [1]byte
	for range 100 {
		n, err := w.Read(one[:])
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if n > 0 {
			return storeerr.ErrBodyLength
		}
	}
	return io.ErrNoProgress
}

// receive stores a body as the content of an object (part 0) or a part. On an
// error nothing is left behind.
//
// With a data key, what is stored is sealed; the digests are those of the content.
func (s *Store) receive(ctx context.Context, b *catalog.Bucket, key, class string, part uint32, body Body, max uint64, data *sse.Key) (received, error) {
	m, err := s.db.Formed()
	if err != nil {
		return received{}, err
	}
	if body.Bytes() > int64(max) {
		return received{}, ErrEntityTooLarge
	}
	w := &watched{body: body, max: max}
	var extent ashlar.Extent
	var src io.Reader = w
	r := received{Written: stripeio.Written{Began: s.data.Now()}}
	length, stored := body.Bytes(), func() uint64 { return w.n }
	var tagBytes uint8
	if data != nil {
		tagBytes = uint8(sse.SealedBytes(wire.TagInterval) - wire.TagInterval)
		r.salt = sse.NewSalt()
		src = sse.NewSealer(w, *data, r.salt, sealedFor(b.ID, key))
		length, stored = sealedLength(length), func() uint64 { return sse.SealedBytes(w.n) }
	}
	if body.Bytes() != 0 {
		extent, err = s.data.WriteStripes(ctx, wire.WriteRequest{
			Bucket: b.ID, Key: key, Part: part, Bytes: length, Epoch: m.Epoch, Ack: b.Ack(), TagBytes: tagBytes, Class: rowconv.WriteClass(m, class),
		}, src)
	}
	if err != nil {
		if w.err != nil && !errors.Is(w.err, io.EOF) {
			err = w.err
		}
		return received{}, err
	}
	r.bytes, r.At = w.n, time.Now().Round(0)
	if extent.Bytes > 0 {
		r.Extents = []ashlar.Extent{extent}
	}
	err = w.finish()
	if err == nil && extent.Bytes != stored() {
		err = ashlar.E("store: receive", key, ashlar.Internal, fmt.Errorf("want %d bytes, stored %d", stored(), extent.Bytes))
	}
	if err != nil {
		s.data.Discard(ctx, b, key, r.Extents)
		return received{}, err
	}
	r.md5, r.sum = body.Sums()
	return r, nil
}
