package stripe

// How slow uploads share the memory. A body holds that of a whole stripe while it arrives, so ten uploads
// over one office line would keep all others waiting for minutes. Half of the memory goes to any upload.
// Beyond that, a body must show that it is fast, and otherwise gets short stripes.

import (
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

const (
	// A body is fast if it brings trialBytes within trialTime.
	trialBytes, trialTime = 512 * ashlar.KiB, time.Second
	// trialsMax bounds the buffers of trials. They are not leased, because a body that has waited for
	// one would arrive in a burst.
	trialsMax = 64
	// narrowBytes is the stripe size of a slow body. It is a quarter of that when the memory is nearly used up.
	narrowBytes = ashlar.MiB
)

var trialBuffers = sync.Pool{New: func() any { return new([trialBytes]byte) }}

// fitSpeed chooses the stripe size before the first stripe. The caller runs done when the body has ended.
func (u *upload) fitSpeed() (done func()) {
	if u.direct != nil || u.short() || u.memory.Used()+u.stripeMemory() <= u.memory.Budget()/2 {
		u.receiving.patient = true
		return func() {}
	}
	all := &u.c.uploads
	if all.trials.Add(1) > trialsMax {
		all.trials.Add(-1)
		if all.slow.Load() > 0 {
			u.narrow()
		}
		return func() {}
	}
	buf := trialBuffers.Get().(*[trialBytes]byte)
	release := sync.OnceFunc(func() {
		trialBuffers.Put(buf)
		all.trials.Add(-1)
	})
	if u.body.readAhead(buf[:], release) {
		return release
	}
	u.narrow()
	all.slow.Add(1)
	return func() {
		release()
		all.slow.Add(-1)
	}
}

// short reports whether the upload's stripes are short anyway, or it is a small object.
func (u *upload) short() bool {
	longest := int64(u.gatherBytes())
	small := longest <= int64(u.ext.SmallMax) && u.ext.SmallMax < u.ext.StripeBytes
	return small || longest <= int64(u.req.WithTags(narrowBytes))
}

func (u *upload) narrow() {
	size := uint64(narrowBytes)
	if u.memory.Contended() || u.memory.Used() > u.memory.Budget()*3/4 {
		size /= 4
	}
	u.shorten(uint32(u.req.WithTags(size)))
	u.receiving.patient = true
}

// readAhead reads into buf for about trialTime, and reports whether that has filled it or ended the body.
// Later reads get those bytes first, and then call release.
func (s *source) readAhead(buf []byte, release func()) (fast bool) {
	began, got := time.Now(), 0
	for got < len(buf) && s.err == nil && time.Since(began) < trialTime {
		n, _ := s.fill(buf[got:min(got+wire.BriefBytesMax, len(buf))]) // s keeps the error
		got += n
	}
	s.ahead, s.release = buf[:got], release
	return got == len(buf) || s.err != nil
}
