package stripe

// How slow uploads share the memory. A body holds that of a whole stripe while it arrives, so ten uploads
// over one office line would keep all others waiting for minutes. Therefore the bodies that are not known
// to be fast may together hold only two thirds of the memory for writing, their slow share:
//
//	up to a third       any body, with the usual stripes and without a trial (trial.go)
//	up to half          slow bodies, with stripes of narrowBytes
//	up to two thirds    slow bodies, with stripes of a quarter of that
//
// Beyond that, slow bodies take turns stripe by stripe, and their buckets alternate. Fast ones do not wait there.

import (
	"context"

	"ashlar"
	"ashlar/daemon/buffer"
	"ashlar/daemon/wire"
)

// narrowBytes is the stripe size of a slow body.
const narrowBytes = ashlar.MiB

// newSlowShare returns a share that only counts: its holders also lease the memory itself.
func newSlowShare(m *Memory) *buffer.Share {
	if m == nil || m.Write == nil { // a Reader
		return nil
	}
	return buffer.NewPool().Share(m.Write.Budget() * 2 / 3)
}

// fitSpeed chooses the stripe size before the first stripe. The caller runs done when the body has ended.
func (u *upload) fitSpeed(ctx context.Context) (done func()) {
	if brief := u.req.Bytes >= 0 && u.req.Bytes <= wire.BriefBytesMax; brief || u.direct != nil {
		u.receiving.patient = true
		return func() {}
	}
	all := &u.c.uploads
	if lease := all.admitUntested(u.stripeMemory()); lease != nil {
		u.receiving.patient = true
		return lease.Close
	}
	bucket := all.join(u.req.Bucket)
	t := &trial{all: all, bucket: bucket}
	if !t.run(ctx, u.req.Pace, u.body) {
		u.narrow()
		u.slowIn, u.receiving.patient = bucket, true
	}
	return func() {
		u.receiving.end()
		t.release()
		all.leave(u.req.Bucket)
	}
}

// admitUntested returns a part of the slow share for an entire upload, or nil.
func (s *uploads) admitUntested(bytes int64) *buffer.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.slow.Used()+bytes > s.slow.Budget()/2 {
		return nil
	}
	return s.slow.TryLease(bytes)
}

// narrow shortens the stripes, unless they are short anyway or it is a small object.
func (u *upload) narrow() {
	size, slow := uint64(narrowBytes), u.c.uploads.slow
	if slow.Contended() || slow.Used() > slow.Budget()*3/4 {
		size /= 4
	}
	longest, stripeBytes := int64(u.gatherBytes()), u.req.WithTags(size)
	small := longest <= int64(u.ext.SmallMax) && u.ext.SmallMax < u.ext.StripeBytes
	if !small && longest > int64(stripeBytes) {
		u.shorten(uint32(stripeBytes))
	}
}

// awaitTurn waits until a slow body may hold so many bytes for one stripe. It returns nil for other bodies.
func (u *upload) awaitTurn(ctx context.Context, bytes int64) (*buffer.Lease, error) {
	if u.slowIn == nil {
		return nil, nil
	}
	select {
	case u.slowIn.next <- struct{}{}:
		defer func() { <-u.slowIn.next }()
	case <-ctx.Done():
		return nil, ashlar.E("stripe: write", "", ashlar.Busy, context.Cause(ctx))
	}
	slow := u.c.uploads.slow
	// Untested bodies may keep the other half for hours.
	return u.c.leaseOrHurry(ctx, slow, min(bytes, slow.Budget()/2))
}

// bucketUploads are the uploads to one bucket that need a trial. A host does not know accounts, so it keeps
// buckets from crowding each other out.
type bucketUploads struct {
	// next is held by the one upload of the bucket that waits for the slow share.
	next chan struct{}

	// Under uploads.mu:
	count int
	// trialBytes is what their trials hold, and fastBytes the part of it for bodies that were fast.
	trialBytes, fastBytes int64
}

func (s *uploads) join(id ashlar.BucketID) *bucketUploads {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.buckets == nil {
		s.buckets = map[ashlar.BucketID]*bucketUploads{}
	}
	b := s.buckets[id]
	if b == nil {
		b = &bucketUploads{next: make(chan struct{}, 1)}
		s.buckets[id] = b
	}
	b.count++
	return b
}

func (s *uploads) leave(id ashlar.BucketID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buckets[id].count--
	if s.buckets[id].count == 0 {
		delete(s.buckets, id)
	}
}
