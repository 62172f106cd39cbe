// Package transfer sends content to another cluster or store, and compares two listings. A pair of
// sites and bucket replication both use it. It knows neither wire format: each supplies a Receiver.
//
//	link.go     how many requests run at once, and how fast
//	send.go     parts, their chunks, and repetitions
//	meter.go    the rate, and requests that do not advance
//	compare.go  pairs the items of two listings, and says how they differ
//
// A Link measures the rate at which the receiver acknowledges content, and keeps a few seconds of that
// in flight. While more requests raise the rate, their number grows with it. Once the link is full it
// stays, so no request becomes slow enough for the receiver to drop it, and an interruption costs little.
//
// A part that would occupy the link for long travels in chunks. The receiver stores each, and then
// assembles the part, because a stored part is one write. That writes the content twice, so parts
// that cross the link quickly travel in one request.
package transfer

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"ashlar"
)

const (
	// RequestsDefault is the usual bound on the requests of a Link. At least requestsMin may run, so that
	// the link is not idle while one waits for its response.
	RequestsDefault = 32
	requestsMin     = 2
	// For cautiousFor after a failure one request is enough: it needs half the time between two cuts.
	cautiousFor = time.Minute
	// BytesPerSecondMin is the lowest bandwidth limit. It keeps each request above a gateway's minimum rate.
	BytesPerSecondMin = 64_000

	// window is how long the link needs for the content in flight, and briefFor for a part without chunks.
	window, briefFor = 4 * time.Second, time.Second
	// initialRate is assumed until there is a measurement, in bytes a second.
	initialRate = 256 * ashlar.KiB
	// sampleMin keeps the burst that a traffic shaper allows from counting as the link's rate.
	sampleMin = 250 * time.Millisecond
	// weightMax bounds what a request takes of the window, because one connection may be much slower than the link.
	weightMax = 4 * ashlar.MiB

	// Each request has its own connection. A window full of small ones overflows the queue of a slow line, and TCP
	// then pauses some for many seconds. So once smallRequestsFew run, small requests get only half the window.
	smallBytesMax    = 128 * ashlar.KiB
	smallRequestsFew = 8
)

// Link is one gateway's way to one target. It is safe for concurrent use.
type Link struct {
	requestsMax int
	rateMax     float64
	limiter     *rate.Limiter // nil without a limit
	// unassembled has a failedAssembly by partName.
	unassembled sync.Map

	mu struct {
		sync.Mutex
		rate      float64 // in bytes a second
		delivered int64
		failed    time.Time // when a request failed last
		// The requests in flight, and the sum of their weights.
		requests int
		weight   int64
		waiting  []*permit
	}
}

// NewLink returns a link for up to requestsMax requests at once. A bytesPerSecond of 0 is no limit.
func NewLink(requestsMax int, bytesPerSecond float64) *Link {
	l := &Link{requestsMax: requestsMax, rateMax: math.Inf(1)}
	if bytesPerSecond > 0 {
		burst := min(bytesPerSecond/10, ashlar.GiB)
		l.rateMax, l.limiter = bytesPerSecond, rate.NewLimiter(rate.Limit(bytesPerSecond), int(burst))
	}
	l.mu.rate = min(initialRate, l.rateMax)
	return l
}

// RequestsMax returns the bound on its requests.
func (l *Link) RequestsMax() int { return l.requestsMax }

// Brief reports whether so many bytes cross the link quickly enough to travel in one request.
func (l *Link) Brief(bytes int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.briefLocked(bytes)
}

// timeFor returns about how long so many bytes need. It assumes half the measured rate, which is a peak.
func (l *Link) timeFor(bytes int64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Duration(float64(bytes)/max(l.mu.rate/2, BytesPerSecondMin)) * time.Second
}

func (l *Link) briefLocked(bytes int64) bool {
	return bytes <= 2*chunkBytesMin || float64(bytes) <= l.mu.rate*briefFor.Seconds()
}

// permit lets one request run.
type permit struct {
	weight  int64
	granted chan struct{} // closed by grantLocked, which also sets the rest
	began   time.Time
	before  int64 // what the link had delivered then
}

// acquire waits until a request may start. Requests start in the order of their calls.
func (l *Link) acquire(ctx context.Context, bytes int64) (*permit, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p := &permit{weight: chunkBytesMin, granted: make(chan struct{})}
	l.mu.Lock()
	if l.briefLocked(bytes) { // a longer request cannot fit the window, and gets the rate of a chunk
		p.weight = min(bytes, weightMax)
	}
	l.mu.waiting = append(l.mu.waiting, p)
	l.grantLocked()
	l.mu.Unlock()
	select {
	case <-p.granted:
		return p, nil
	case <-ctx.Done():
		l.release(p)
		return nil, ctx.Err()
	}
}

func (l *Link) grantLocked() {
	atLeast := requestsMin
	if time.Since(l.mu.failed) < cautiousFor {
		atLeast = 1
	}
	for len(l.mu.waiting) > 0 && l.mu.requests < l.requestsMax {
		p, capacity := l.mu.waiting[0], l.mu.rate*window.Seconds()
		if p.weight <= smallBytesMax && l.mu.requests >= smallRequestsFew {
			capacity /= 2
		}
		if l.mu.requests >= atLeast && float64(l.mu.weight) >= capacity {
			return
		}
		l.mu.waiting = l.mu.waiting[1:]
		l.mu.requests++
		l.mu.weight += p.weight
		p.began, p.before = time.Now(), l.mu.delivered
		close(p.granted)
	}
}

// release returns a permit, or ends the wait for it.
func (l *Link) release(p *permit) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.began.IsZero() {
		l.mu.waiting = slices.DeleteFunc(l.mu.waiting, func(other *permit) bool { return other == p })
		return
	}
	l.mu.requests--
	l.mu.weight -= p.weight
	l.grantLocked()
}

// deliver notes that bytes of a request have arrived. All that has arrived since its start gives a rate.
func (l *Link) deliver(p *permit, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.delivered += bytes
	took := max(time.Since(p.began), sampleMin)
	sample := min(float64(l.mu.delivered-p.before)/took.Seconds(), l.rateMax)
	if took > window/2 { // after a quicker request, a low rate only says that there was little to send
		l.mu.rate /= 2
	}
	l.mu.rate = max(l.mu.rate, sample)
	l.grantLocked()
}

// slowDown reacts to a request that has failed.
func (l *Link) slowDown() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.failed = time.Now()
	if l.mu.rate > initialRate {
		l.mu.rate = max(l.mu.rate/2, initialRate)
	}
}
