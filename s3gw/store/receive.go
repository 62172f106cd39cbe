package store

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
	"ashlar/s3gw/internal/buckets/catalog"
	"ashlar/s3gw/internal/metadata/rowconv"
	"ashlar/s3gw/internal/metadata/storeerr"
	"ashlar/s3gw/internal/objectdata/content"
	"ashlar/s3gw/internal/objectdata/stripeio"
	"ashlar/s3gw/sse"
)

// received is a body that was stored but is not referred to yet.
type received struct {
	stripeio.Written // at most one extent; none if the body was empty
	content          content.Content
	md5              [16]byte
	sum              *Checksum
}

// Paced is a Body that may be slowed down to a rate limit. The hosts then do not take it for a stalled one.
type Paced interface {
	// LimitBytesPerSecond returns the limit, or 0 if there is none.
	LimitBytesPerSecond() int64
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
// It is compressed if the bucket says so, and sealed if there is a data key. The digests are those of the content.
func (s *Store) receive(ctx context.Context, b *catalog.Bucket, key, class string, part uint32, body Body, max uint64, data *sse.Key) (received, error) {
	m, err := s.db.Formed()
	if err != nil {
		return received{}, err
	}
	if body.Bytes() > int64(max) {
		return received{}, ErrEntityTooLarge
	}
	w := &watched{body: body, max: max}
	r := received{Written: stripeio.Written{Began: s.data.Now()}}
	var pace wire.Pace
	if paced, ok := body.(Paced); ok {
		pace.LimitBytesPerSecond = paced.LimitBytesPerSecond()
	}
	r.content, err = content.Write(ctx, s.data, wire.WriteRequest{
		Bucket: b.ID, Key: key, Part: part, Bytes: body.Bytes(), Epoch: m.Epoch, Ack: b.Ack(), Class: rowconv.WriteClass(m, class), Pace: pace,
	}, w, content.Encoding{Key: content.KeyOf(b.ID, key, data), Compress: b.Compresses()})
	if err != nil {
		s.data.Discard(ctx, b, key, r.content.Extents)
		if w.err != nil && !errors.Is(w.err, io.EOF) {
			err = w.err
		}
		return received{}, err
	}
	r.Extents, r.At = r.content.Extents, time.Now().Round(0)
	err = w.finish()
	if err == nil && r.content.Bytes() != w.n {
		err = ashlar.E("store: receive", key, ashlar.Internal, fmt.Errorf("want %d bytes, stored %d", w.n, r.content.Bytes()))
	}
	if err != nil {
		s.data.Discard(ctx, b, key, r.Extents)
		return received{}, err
	}
	r.md5, r.sum = body.Sums()
	return r, nil
}
