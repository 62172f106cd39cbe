package stripe

// Bodies of unknown length. The code and layout of a stripe depend on its length, so it is gathered
// first and then copied into its pieces. If a length is expected, the stripe is read straight into
// the pieces that it would then have, and gathered only if that guess was wrong.

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"ashlar"
	"ashlar/daemon/buffer"
)

// unknown stores a body of unknown length.
func (u *upload) unknown(ctx context.Context) error {
	u.ext.Bytes, u.ext.Table = 0, 0 // a Writer has set what it expects
	for n := uint32(0); ; n++ {
		if err := u.nextStripe(ctx, n); err != nil {
			return err
		}
		if more, err := u.body.more(); !more {
			return err
		}
	}
}

// setLength makes the extent that of a body of so many bytes.
func (u *upload) setLength(bytes uint64) {
	u.ext.Bytes = bytes
	u.ext.Table = u.class.TableFor(u.ext) // final with the first stripe: a small object ends there
}

// gatherBytes returns the length of the longest stripe that the body may have.
func (u *upload) gatherBytes() int {
	if limit := u.req.BytesMax(); limit >= 0 {
		return int(min(limit, int64(u.ext.StripeBytes)))
	}
	return int(u.ext.StripeBytes)
}

// nextStripe stores stripe n, unless the body is empty.
func (u *upload) nextStripe(ctx context.Context, n uint32) error {
	// The bytes gathered and the pieces are leased together: waiting for the
	// second while holding the first could deadlock.
	lease, err := u.lease(ctx, u.stripeMemory())
	if err != nil {
		return err
	}
	defer lease.Close()
	offset := u.ext.Bytes
	gather, got, err := u.guessStripe(ctx, n, lease)
	if gather == nil {
		return err
	}
	defer gather.Release()
	rest, err := u.body.fill(gather.B[got:])
	if err != nil && err != io.EOF {
		return err
	}
	got += rest
	u.setLength(offset + uint64(got))
	if err := u.checkLimit(); err != nil || got == 0 {
		return err
	}
	u.receiving.end()
	s := u.ext.Stripe(u.req.Bucket, u.req.Key, n)
	return u.send(ctx, s, &source{r: &sliceReader{gather.B[:got]}, got: new(atomic.Int64)}, lease)
}

// guessStripe stores stripe n if it has the expected length. Otherwise it returns a buffer to gather
// the stripe in, which begins with the got bytes that were read.
func (u *upload) guessStripe(ctx context.Context, n uint32, lease *buffer.Lease) (gather *buffer.Buf, got int, err error) {
	guess := min(u.req.Expected-int64(u.ext.Bytes), int64(u.ext.StripeBytes))
	if u.req.Expected <= 0 || guess <= 0 {
		gather, err = lease.Get(u.gatherBytes())
		return gather, 0, err
	}
	u.setLength(u.ext.Bytes + uint64(guess))
	m, p, err := u.prepare(u.ext.Stripe(u.req.Bucket, u.req.Key, n), lease)
	if err != nil { // the real stripe may have another code, which can be stored
		gather, err = lease.Get(u.gatherBytes())
		return gather, 0, err
	}
	defer p.release()
	got, err = p.fill(u.body)
	longer := false
	if err == nil && guess < int64(u.ext.StripeBytes) {
		longer, err = u.body.more()
	}
	if err == nil && !longer {
		u.receiving.end()
		return nil, 0, u.launch(ctx, m, p)
	}
	if err != nil && err != io.EOF {
		return nil, 0, err
	}
	if gather, err = lease.Get(u.gatherBytes()); err != nil {
		return nil, 0, err
	}
	for s := range p.layout.Spans(0, got) {
		copy(gather.B[s.At:], p.views[s.Piece][s.Off:s.Off+s.Bytes])
	}
	return gather, got, nil
}

// checkLimit rejects a body that goes on past the request's limit. So only the last stripe is short.
func (u *upload) checkLimit() error {
	limit := u.req.BytesMax()
	switch {
	case limit < 0 || u.ext.Bytes < uint64(limit):
		return nil
	case u.ext.Bytes == uint64(limit):
		return u.body.end(u.ext.Bytes)
	}
	return ashlar.E("stripe: write", "", ashlar.Invalid, fmt.Errorf("the body is longer than its limit of %d bytes", limit))
}
