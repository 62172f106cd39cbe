package blockdev

import (
	"slices"
	"sync"
	"time"

	"ashlar"
)

// The model of a 7,200 rpm disk.
const (
	hardDiskSeek     = 8 * time.Millisecond
	hardDiskByte     = 5 * time.Nanosecond // 200 MB/s
	hardDiskCache    = 64 * ashlar.MiB
	hardDiskNear     = 128 * ashlar.KiB       // a gap that passes under the head without a seek
	hardDiskPatience = 100 * time.Millisecond // after which a sequential stream lets others in
)

// HardDisk models the timing of a 7,200 rpm disk; it holds no data. It has one head, which needs
// 8 ms for any seek and transfers 200 MB/s. It serves requests in order of arrival, but first
// those that continue where the head is. A write ends when it is in the write cache of 64 MiB.
// A flush waits until the earlier writes have left the cache, and the next access has then missed
// its sector, which costs as much as a seek. There is no read-ahead.
//
// The zero value is an idle disk. It is safe for concurrent use.
type HardDisk struct {
	mu      sync.Mutex
	queue   []*access // oldest first, with the one that is being served
	serving bool
	head    int64
	onTrack bool      // head is valid
	clock   time.Time // up to which the head's time is spent; late timers do not slow the disk
	stream  time.Time // when the last seek ended
	dirty   int64
	written bool // since the last flush
	untimed bool
	counts  HardDiskCounts
}

// HardDiskCounts is what a HardDisk has done.
type HardDiskCounts struct {
	Reads, Writes, Seeks, Flushes uint64
	BytesRead, BytesWritten       uint64
	// Busy is the time for which the head worked.
	Busy time.Duration
}

type access struct {
	off, bytes int64
	write      bool
	flushed    bool // a flush waits for it, and for no later write
	arrived    time.Time
	done       chan struct{}
}

// Counts returns the totals so far.
func (h *HardDisk) Counts() HardDiskCounts {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts
}

// SetUntimed makes new requests take no time and go uncounted, to fill a disk before a measurement.
func (h *HardDisk) SetUntimed(untimed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.untimed = untimed
}

// Read queues a read and returns what waits for its end, so that the caller can fetch the bytes meanwhile.
func (h *HardDisk) Read(off, bytes int64) (wait func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.untimed {
		return func() {}
	}
	h.counts.Reads++
	h.counts.BytesRead += uint64(bytes)
	return h.add(&access{off: off, bytes: bytes}).wait
}

// Write is Read for a write.
func (h *HardDisk) Write(off, bytes int64) (wait func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.untimed {
		return func() {}
	}
	h.counts.Writes++
	h.counts.BytesWritten += uint64(bytes)
	h.dirty, h.written = h.dirty+bytes, true
	a := h.add(&access{off: off, bytes: bytes, write: true})
	if h.dirty > hardDiskCache {
		return a.wait
	}
	return func() {}
}

// Flush is Read for a flush.
func (h *HardDisk) Flush() (wait func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.untimed {
		return func() {}
	}
	h.counts.Flushes++
	cached := slices.DeleteFunc(slices.Clone(h.queue), func(a *access) bool { return !a.write })
	if len(cached) > 0 {
		cached[len(cached)-1].flushed = true
	} else if h.written {
		h.onTrack = false
	}
	h.written = false
	return func() {
		for _, a := range cached {
			a.wait()
		}
	}
}

func (a *access) wait() { <-a.done }

func (h *HardDisk) add(a *access) *access {
	a.arrived, a.done = time.Now(), make(chan struct{})
	h.queue = append(h.queue, a)
	if !h.serving {
		h.serving = true
		go h.serve() // ends when the queue is empty
	}
	return a
}

func (h *HardDisk) serve() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for len(h.queue) > 0 {
		a := h.continuing()
		if a == nil {
			a = h.seek()
		}
		h.spend(a, time.Duration(a.off+a.bytes-h.head)*hardDiskByte)
		h.head, h.onTrack = a.off+a.bytes, !a.flushed
		if a.write {
			h.dirty -= a.bytes
		}
		h.queue = slices.DeleteFunc(h.queue, func(b *access) bool { return a == b })
		close(a.done)
	}
	h.serving = false
}

// continuing returns the request that needs no seek, nil if there is none or others have waited too long.
func (h *HardDisk) continuing() *access {
	i := slices.IndexFunc(h.queue, func(a *access) bool { return a.off >= h.head && a.off-h.head <= hardDiskNear })
	if !h.onTrack || i < 0 || i > 0 && h.clock.Sub(h.stream) > hardDiskPatience {
		return nil
	}
	return h.queue[i]
}

// seek moves the head to the oldest request, or to the start of the run that it is part of:
// the kernel splits long requests, and the parts may arrive in any order.
func (h *HardDisk) seek() *access {
	a := h.queue[0]
	h.counts.Seeks++
	h.spend(a, hardDiskSeek)
	for {
		i := slices.IndexFunc(h.queue, func(b *access) bool { return b.off < a.off && b.off+b.bytes == a.off })
		if i < 0 {
			h.head, h.stream = a.off, h.clock
			return a
		}
		a = h.queue[i]
	}
}

// spend lets the head work for a request. It releases the lock meanwhile.
func (h *HardDisk) spend(a *access, d time.Duration) {
	if a.arrived.After(h.clock) {
		h.clock = a.arrived
	}
	h.clock = h.clock.Add(d)
	h.counts.Busy += d
	left := time.Until(h.clock)
	h.mu.Unlock()
	time.Sleep(left)
	h.mu.Lock()
}

// Wrap returns under with the timing of the disk.
func (h *HardDisk) Wrap(under IO) IO { return &modelled{IO: under, disk: h} }

type modelled struct {
	IO
	disk *HardDisk
}

func (m *modelled) ReadAt(p []byte, off int64) (int, error) {
	defer m.disk.Read(off, int64(len(p)))()
	return m.IO.ReadAt(p, off)
}

func (m *modelled) WriteAt(p []byte, off int64) (int, error) {
	defer m.disk.Write(off, int64(len(p)))()
	return m.IO.WriteAt(p, off)
}

func (m *modelled) Flush() error {
	defer m.disk.Flush()()
	return m.IO.Flush()
}
