// Package sched decides which request a disk serves next.
//
// Clients go first. Background classes get the time that clients leave, in the order of
// their importance, and each has a guaranteed share of a disk that clients keep busy.
//
// A rotating disk is given only a few requests at once, so that the choice is made here and
// not in a queue below: within a class by ascending offset, unless a request has waited past
// its deadline. While clients use the disk, a long background read is served in slices, and a
// client waits for one slice at most. Other devices get their requests in order of arrival.
package sched

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"ashlar"
)

const classes = ashlar.IOScrub + 1

// sharePercent is the part of a busy disk's time that a class is guaranteed.
var sharePercent = [classes]time.Duration{ashlar.IOUrgentRepair: 30, ashlar.IORepair: 20, ashlar.IOScrub: 10}

const (
	// rotatingDepth keeps the disk busy between requests, and lets it order them by rotation.
	rotatingDepth = 4
	// A device that says it rotates and takes less than this for a request is a virtual disk,
	// which needs a deep queue.
	seekingFrom = time.Millisecond

	clientDeadline     = 250 * time.Millisecond
	backgroundDeadline = 2 * time.Second
	// sweepMin requests are served by offset between two that are past their deadline, so that
	// an overloaded disk still sorts.
	sweepMin = 8

	sliceBytes = 512 * ashlar.KiB
	// clientsLinger is how long after a client's read the next one is expected.
	clientsLinger = time.Second
)

// cost is the time that a hard disk needs for a request. Shares are counted in it.
func cost(bytes int64) time.Duration { return 8*time.Millisecond + time.Duration(bytes)*5 }

// ErrExpired is the error of a request that was not served in time.
var ErrExpired = errors.New("too many requests wait for the device")

// Queue is the scheduler of one disk. It is safe for concurrent use.
type Queue struct {
	rotating bool
	depth    int

	mu         sync.Mutex
	class      [classes]class
	clients    int // requests at the device
	background int
	lastClient time.Time
	busyFrom   time.Time     // the last completion, or the end of idleness
	service    time.Duration // moving average of the time between completions
}

type class struct {
	waiting []*Request    // oldest first
	credit  time.Duration // of the guaranteed share, earned while waiting
	head    int64         // where its last request ended
	swept   int           // requests since the last one that was past its deadline
}

// New returns the scheduler of a device that takes up to depth requests at once.
func New(rotating bool, depth int) *Queue {
	return &Queue{rotating: rotating, depth: depth, service: cost(0)}
}

// Request is one access to the device. The caller sets the exported fields before Wait.
type Request struct {
	Class      ashlar.IOClass
	Off, Bytes int64
	// Divisible allows the request to be served in slices.
	Divisible bool

	since   time.Time
	granted int64
	running bool
	resumed bool          // a slice of it was served
	ready   chan struct{} // closed when it runs; nil if nobody waits
}

// Granted is how many bytes from Off on the caller may transfer now.
func (r *Request) Granted() int64 { return r.granted }

// Wait returns nil when the request may use the device; the caller then calls Done or Next. It fails
// when ctx ends or expired, which may be nil, fires.
func (q *Queue) Wait(ctx context.Context, r *Request, expired <-chan time.Time) error {
	q.Add(r)
	return q.Await(ctx, r, expired)
}

// Add is the first half of Wait: it queues the request.
func (q *Queue) Add(r *Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	r.since = time.Now()
	q.queue(r, r.since)
}

func (q *Queue) queue(r *Request, now time.Time) {
	c := &q.class[r.Class]
	c.waiting, r.ready = append(c.waiting, r), nil
	q.dispatch(now)
	if !r.running {
		r.ready = make(chan struct{})
	}
}

// Await is the second half of Wait.
func (q *Queue) Await(ctx context.Context, r *Request, expired <-chan time.Time) (err error) {
	if r.ready == nil {
		return nil
	}
	select {
	case <-r.ready:
		return nil
	case <-ctx.Done():
		err = context.Cause(ctx)
	case <-expired:
		err = ErrExpired
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if r.running {
		q.leave(r)
	} else {
		q.remove(r)
	}
	q.dispatch(time.Now())
	return err
}

// Promote raises the class of a request that waits, because a more important one depends on it.
func (q *Queue) Promote(r *Request, to ashlar.IOClass) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if to < r.Class && q.remove(r) {
		r.Class = to
		q.class[to].waiting = append(q.class[to].waiting, r)
		q.dispatch(time.Now())
	}
}

// Done ends a request.
func (q *Queue) Done(r *Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dispatch(q.complete(r))
}

// Next ends a slice that was not the last one, and waits like Wait for the rest.
func (q *Queue) Next(ctx context.Context, r *Request) error {
	q.mu.Lock()
	now := q.complete(r)
	r.Off, r.Bytes, r.resumed = r.Off+r.granted, r.Bytes-r.granted, true
	q.queue(r, now)
	q.mu.Unlock()
	return q.Await(ctx, r, nil)
}

func (q *Queue) complete(r *Request) time.Time {
	now := time.Now()
	q.service += (min(now.Sub(q.busyFrom), cost(0)) - q.service) / 32
	q.busyFrom = now
	q.leave(r)
	return now
}

func (q *Queue) leave(r *Request) {
	r.running = false
	if r.Class == ashlar.IOClient {
		q.clients--
	} else {
		q.background--
	}
}

func (q *Queue) remove(r *Request) bool {
	c := &q.class[r.Class]
	i := slices.Index(c.waiting, r)
	if i >= 0 {
		c.waiting = slices.Delete(c.waiting, i, i+1)
	}
	return i >= 0
}

func (q *Queue) seeks() bool { return q.rotating && q.service >= seekingFrom }

// dispatch starts requests while the device can take more.
func (q *Queue) dispatch(now time.Time) {
	depth, backgroundMax := q.depth, max(1, q.depth/4)
	if q.seeks() {
		depth, backgroundMax = min(depth, rotatingDepth), 1
	}
	for q.clients+q.background < depth {
		r, owed := q.nextBackground(now)
		if r == nil || !owed && q.background >= backgroundMax {
			r = q.next(ashlar.IOClient, now)
		}
		if r == nil {
			return
		}
		q.start(r, owed, now)
	}
}

// nextBackground returns the background request that may go now, and whether its share pays for it.
func (q *Queue) nextBackground(now time.Time) (r *Request, owed bool) {
	var first, overdue *Request
	for class := ashlar.IOUrgentRepair; class < classes; class++ {
		c := &q.class[class]
		switch r := q.next(class, now); {
		case r == nil:
		case c.credit >= cost(r.Bytes):
			return r, true
		case overdue == nil && now.Sub(c.waiting[0].since) > backgroundDeadline:
			overdue = r
		case first == nil:
			first = r
		}
	}
	if overdue != nil {
		return overdue, false
	}
	if len(q.class[ashlar.IOClient].waiting) > 0 || q.seeks() && q.clients > 0 {
		return nil, false
	}
	return first, false
}

// next returns the request of a class that goes next, nil if none waits.
func (q *Queue) next(class ashlar.IOClass, now time.Time) *Request {
	c := &q.class[class]
	if len(c.waiting) == 0 {
		return nil
	}
	oldest := c.waiting[0]
	if !q.seeks() {
		return oldest
	}
	best := oldest
	for _, r := range c.waiting {
		if r.resumed {
			return r
		}
		if uint64(r.Off-c.head) < uint64(best.Off-c.head) { // what lies behind the head comes last
			best = r
		}
	}
	if c.swept >= sweepMin && now.Sub(oldest.since) > clientDeadline {
		return oldest
	}
	return best
}

func (q *Queue) start(r *Request, owed bool, now time.Time) {
	if q.clients+q.background == 0 {
		q.busyFrom = now
	}
	r.granted, r.running = r.Bytes, true
	if r.Class == ashlar.IOClient {
		q.clients++
		if r.Divisible { // a read: a write now and then, as of the journal, is not worth slices
			q.lastClient = now
		}
	} else {
		q.background++
		if r.Divisible && !owed && q.seeks() && now.Sub(q.lastClient) < clientsLinger && r.Bytes > sliceBytes*3/2 {
			r.granted = sliceBytes
		}
	}
	spent := cost(r.granted)
	for class := range classes {
		if c := &q.class[class]; len(c.waiting) > 0 {
			c.credit += spent * sharePercent[class] / 100
		}
	}
	c := &q.class[r.Class]
	c.credit, c.head = max(0, c.credit-spent), r.Off+r.granted
	c.swept++
	if r == c.waiting[0] {
		c.swept = 0
	}
	q.remove(r)
	if r.ready != nil {
		close(r.ready)
	}
}
