package stripe

// A trial measures the speed of a body before its stripe size is chosen. It holds memory only for the bytes
// that have arrived, so hundreds of slow bodies can be tested at once.

import (
	"context"
	"sync"
	"time"

	"ashlar"
	"ashlar/daemon/wire"
)

const (
	// A body is fast if it brings trialBytes within trialTime.
	trialBytes, trialTime = 512 * ashlar.KiB, time.Second
	// A body under a lower rate limit is slow, however it begins: clients send ten parts at once.
	fastLimitBytesPerSecond = 10 * trialBytes
	// trialsBytesMax bounds the chunks of all trials. They are not leased, because a body that has waited
	// long for them would arrive in a burst.
	trialsBytesMax = 64 * ashlar.MiB
	// trialPoll is how often a trial looks for memory to begin with.
	trialPoll = 20 * time.Millisecond
)

type trialChunk [wire.BriefBytesMax]byte

const trialChunkBytes = int64(len(trialChunk{}))

var trialChunks = sync.Pool{New: func() any { return new(trialChunk) }}

// trial belongs to the goroutine of its upload.
type trial struct {
	all    *uploads
	bucket *bucketUploads
	chunks []*trialChunk
	fast   bool // the chunks count in bucket.fastBytes
}

// run reports whether the body is fast. Later reads of the body get the bytes of the trial first.
func (t *trial) run(ctx context.Context, pace wire.Pace, body *source) (fast bool) {
	if pace.Slow || pace.LimitBytesPerSecond > 0 && pace.LimitBytesPerSecond < fastLimitBytesPerSecond {
		return false
	}
	for began := time.Now(); !t.grow(); {
		if t.behindFastBodies() {
			return true
		}
		if time.Since(began) > trialTime || ashlar.Sleep(ctx, trialPoll) != nil {
			return false
		}
	}
	if !t.read(body) {
		return false
	}
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.fast = true
	t.bucket.fastBytes += int64(len(t.chunks)) * trialChunkBytes
	return true
}

// read fills the first chunk and further ones, until the body's speed is known or the memory is used up.
func (t *trial) read(body *source) (fast bool) {
	var ahead [][]byte
	began, got := time.Now(), 0
	for more := true; more; more = got < trialBytes && body.err == nil && time.Since(began) < trialTime && t.grow() {
		chunk := t.chunks[len(t.chunks)-1]
		n, _ := body.fill(chunk[:]) // body keeps the error
		ahead, got = append(ahead, chunk[:n]), got+n
	}
	body.ahead, body.release = ahead, t.release
	// The first chunk proves nothing: the gateway had it before it called.
	return got == trialBytes || body.err != nil || len(ahead) > 1 && time.Since(began) < trialTime*time.Duration(got)/trialBytes
}

// grow adds a chunk, if there is memory. A bucket alone begins trials up to half of it, and continues them up to
// three quarters.
func (t *trial) grow() bool {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	free := trialsBytesMax - t.all.trialBytes - trialChunkBytes
	if t.bucket.trialBytes > 3*free || len(t.chunks) == 0 && t.bucket.trialBytes > free {
		return false
	}
	t.all.trialBytes += trialChunkBytes
	t.bucket.trialBytes += trialChunkBytes
	t.chunks = append(t.chunks, trialChunks.Get().(*trialChunk))
	return true
}

// behindFastBodies reports whether the bucket's memory for trials is mostly held by fast bodies, which wait for
// stripes. Then the host is the bottleneck, and short stripes would only add to its work.
func (t *trial) behindFastBodies() bool {
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	return t.bucket.fastBytes > t.bucket.trialBytes/2
}

// release frees the chunks. It may be repeated.
func (t *trial) release() {
	bytes := int64(len(t.chunks)) * trialChunkBytes
	for _, chunk := range t.chunks {
		trialChunks.Put(chunk)
	}
	t.chunks = nil
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	t.all.trialBytes -= bytes
	t.bucket.trialBytes -= bytes
	if t.fast {
		t.bucket.fastBytes -= bytes
	}
}
