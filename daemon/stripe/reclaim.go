package stripe

// What happens when memory is short: streams that nobody reads and bodies that
// hardly move give theirs up. Without that a few hundred clients that do nothing
// would keep everybody else out.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"ashlar"
	"ashlar/daemon/buffer"
)

const (
	// reclaimAfter is how long a read waits for memory before it looks for
	// streams whose consumers do not come.
	reclaimAfter = 500 * time.Millisecond
	// consumerAway is how long a consumer must have left its bytes alone to lose
	// the memory that holds them.
	consumerAway = 2 * time.Second
)

// errReclaimed is Busy: the caller opens the rest anew when it wants it.
var errReclaimed = ashlar.E("stripe: read", "", ashlar.Busy, errors.New("the client stopped reading, and other requests needed the memory"))

// streams are the reads under way. Clients that stop reading would otherwise
// keep all of the read share, and everybody else out.
type streams struct {
	mu  sync.Mutex
	all map[*stream]struct{}
	// stalls counts how often a slow or idle consumer had to give up memory.
	stalls atomic.Uint64
}

func (s *streams) add(r *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*stream]struct{}{}
	}
	s.all[r] = struct{}{}
}

func (s *streams) remove(r *stream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, r)
}

// away lists the streams that nobody has read from for consumerAway, the
// longest first.
func (s *streams) away(now time.Time) []*stream {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := now.Add(-consumerAway).UnixNano()
	since := map[*stream]int64{}
	var list []*stream
	for r := range s.all {
		if at := r.idle.Load(); at != 0 && at < latest {
			since[r] = at
			list = append(list, r)
		}
	}
	slices.SortFunc(list, func(a, b *stream) int { return int(since[a] - since[b]) })
	return list
}

// reclaim frees at least that many bytes, if idle streams hold them.
func (c *Coordinator) reclaim(bytes int64) {
	for _, r := range c.streams.away(time.Now()) {
		if bytes -= r.reclaim(); bytes <= 0 {
			return
		}
	}
}

// reclaim takes the memory of a stream whose consumer is away and returns how
// much that was.
func (r *stream) reclaim() (bytes int64) {
	if !r.mu.TryLock() {
		return 0 // it is being read after all
	}
	defer r.mu.Unlock()
	if at := r.idle.Load(); r.err != nil || r.left == 0 || at == 0 || time.Since(time.Unix(0, at)) < consumerAway {
		return 0
	}
	if bytes = r.lease.Bytes(); r.ahead != nil {
		bytes += r.aheadLease.Bytes()
	}
	r.c.streams.stalls.Add(1)
	r.err = errReclaimed
	r.free()
	return bytes
}

const (
	// crawlAfter is how long a body is given for a stripe before it may be given
	// up for others, if it then brought fewer than crawlBytesPerSecond.
	crawlAfter          = 5 * time.Second
	crawlBytesPerSecond = 64 * ashlar.KiB
	// A body that is being compressed arrives more slowly than its client sends, and in bursts. It gets
	// so many times as long, which suits logs. An idle client still cannot keep the memory.
	compressedPatience = 16
	// So does a body whose memory others can do without (narrow.go).
	narrowPatience = 16
	// A body is not to blame for its rate limit. It need only bring its share, if so many bodies divide that.
	bodiesPerLimit = 64
)

// errCrawls is Busy: the client may send its body again, preferably faster.
var errCrawls = ashlar.E("stripe: write", "", ashlar.Busy, errors.New("the body hardly moved, and others needed the memory"))

// receiving is how the body of an upload comes in for the stripe that it holds
// memory for.
type receiving struct {
	since atomic.Int64 // Unix nanoseconds; 0 while nothing is received
	bytes atomic.Int64

	compressed, patient bool
	limit               int64 // wire.Pace.LimitBytesPerSecond

	turn *buffer.Lease // of the slow share, for this stripe; only the upload's goroutine uses it
}

func (r *receiving) begin(now time.Time) {
	r.bytes.Store(0)
	r.since.Store(now.UnixNano())
}

func (r *receiving) end() {
	r.since.Store(0)
	if r.turn != nil {
		r.turn.Close()
	}
}

// crawls reports whether the body holds memory and hardly moves.
func (r *receiving) crawls(now time.Time) bool {
	since := r.since.Load()
	if since == 0 {
		return false
	}
	took := now.Sub(time.Unix(0, since))
	if r.compressed {
		took /= compressedPatience
	}
	patience := int64(1)
	if r.patient {
		patience = narrowPatience
	}
	if r.limit > 0 {
		patience = max(patience, bodiesPerLimit*crawlBytesPerSecond/r.limit)
	}
	took /= time.Duration(patience)
	return took > crawlAfter && float64(r.bytes.Load()) < took.Seconds()*crawlBytesPerSecond
}

// uploads are the writes under way; true marks one that was given up.
type uploads struct {
	slow *buffer.Share // see narrow.go

	mu         sync.Mutex
	all        map[*upload]bool
	buckets    map[ashlar.BucketID]*bucketUploads
	trialBytes int64 // what all trials hold
}

func (s *uploads) add(u *upload) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*upload]bool{}
	}
	s.all[u] = false
}

// remove reports whether the upload was given up.
func (s *uploads) remove(u *upload) (givenUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	givenUp = s.all[u]
	delete(s.all, u)
	return givenUp
}

// leaseOrHurry waits for a lease, and after a while takes it from bodies that crawl.
func (c *Coordinator) leaseOrHurry(ctx context.Context, share *buffer.Share, bytes int64) (*buffer.Lease, error) {
	waiting, got := context.WithCancel(ctx)
	defer got()
	timer := time.AfterFunc(reclaimAfter, func() { c.hurry(waiting, share == c.uploads.slow) }) // ends with waiting
	defer timer.Stop()
	return share.Lease(ctx, bytes)
}

// hurry gives up the bodies that crawl, for as long as somebody waits for memory. Only patient ones hold the slow share.
func (c *Coordinator) hurry(ctx context.Context, forSlowShare bool) {
	for ctx.Err() == nil {
		c.uploads.mu.Lock()
		now := time.Now()
		for u, givenUp := range c.uploads.all {
			if !givenUp && u.interrupt != nil && (u.receiving.patient || !forSlowShare) && u.receiving.crawls(now) {
				c.uploads.all[u] = true
				u.interrupt.Interrupt()
			}
		}
		c.uploads.mu.Unlock()
		_ = ashlar.Sleep(ctx, reclaimAfter)
	}
}
