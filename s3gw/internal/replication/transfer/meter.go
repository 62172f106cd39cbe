package transfer

import (
	"context"
	"io"
	"sync"
	"time"

	"ashlar"
	"ashlar/s3gw/replication"
)

const (
	// A rate is the average of up to rateSeconds, and of at least rateAfter.
	rateSeconds, rateAfter = 30, 3 * time.Second
	// stalledAfter is how long a request may get no further before the status names it.
	stalledAfter = 30 * time.Second
	// bufferedMax is how much of a body may be in the buffers of sockets and proxies.
	bufferedMax = 16 * ashlar.MiB
)

// Meter watches the transfers that one status is about. The zero value is ready, and safe for concurrent use.
type Meter struct {
	mu struct {
		sync.Mutex
		// sent has the bytes of recent seconds, and since is when the last idle period ended.
		sent     [rateSeconds]struct{ second, bytes int64 }
		since    time.Time
		done     int64
		requests map[*request]struct{}
	}
}

// Reading is what a Meter shows at one time. It is stored as JSON.
type Reading struct {
	// Done is the sum of Transfer.Done over all transfers so far.
	Done           int64 `json:",omitempty"`
	BytesPerSecond int64 `json:",omitempty"`
	// Stalled names the transfer that has not advanced for longest, if any.
	Stalled    string        `json:",omitempty"`
	StalledFor time.Duration `json:",omitempty"`
}

// Add includes the reading of another meter.
func (r *Reading) Add(other Reading) {
	r.Done += other.Done
	r.BytesPerSecond += other.BytesPerSecond
	if other.StalledFor > r.StalledFor {
		r.Stalled, r.StalledFor = other.Stalled, other.StalledFor
	}
}

// Backlog returns the status of so many changes, with so many bytes left. It is nil without any.
func (r Reading) Backlog(changes, bytes int64, estimated bool) *replication.Backlog {
	if changes <= 0 {
		return nil
	}
	b := &replication.Backlog{Changes: changes, Bytes: max(bytes, 0), Estimated: estimated, BytesPerSecond: r.BytesPerSecond,
		Stalled: r.Stalled, StalledSeconds: int64(r.StalledFor / time.Second)}
	if r.BytesPerSecond > 0 && r.Stalled == "" {
		b.SecondsLeft = (b.Bytes + r.BytesPerSecond - 1) / r.BytesPerSecond
	}
	return b
}

// Read returns the present reading.
func (m *Meter) Read() Reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, reading := time.Now(), Reading{Done: m.mu.done}
	covered := (rateSeconds-1)*time.Second + time.Duration(now.Nanosecond())
	if period := min(now.Sub(m.mu.since), covered); period >= rateAfter {
		reading.BytesPerSecond = int64(float64(m.recentLocked(now)) / period.Seconds())
	}
	for r := range m.mu.requests {
		if still := now.Sub(r.advanced); !r.advanced.IsZero() && still >= stalledAfter {
			reading.Add(Reading{Stalled: r.name, StalledFor: still})
		}
	}
	return reading
}

func (m *Meter) recentLocked(now time.Time) (bytes int64) {
	for _, s := range m.mu.sent {
		if age := now.Unix() - s.second; age >= 0 && age < rateSeconds {
			bytes += s.bytes
		}
	}
	return bytes
}

func (m *Meter) countLocked(now time.Time, bytes int64) {
	s := &m.mu.sent[now.Unix()%rateSeconds]
	if s.second != now.Unix() {
		s.second, s.bytes = now.Unix(), 0
	}
	s.bytes += bytes
}

// request is one request of a transfer, through all its attempts. The meter's lock guards it.
type request struct {
	*Transfer
	body *body // of the running attempt
	// position is how much of that was read, and furthest the most of any attempt.
	position, furthest int64
	// advanced is when furthest grew last. It is zero while the request only waits for its turn.
	advanced time.Time
}

// newRequest returns a request that the meter watches until its end.
func (t *Transfer) newRequest() *request {
	m, r, now := t.meter, &request{Transfer: t}, time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.mu.requests) == 0 && m.recentLocked(now) == 0 {
		m.mu.since, m.mu.requests = now, map[*request]struct{}{}
	}
	m.mu.requests[r] = struct{}{}
	return r
}

func (r *request) end() {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	delete(r.meter.mu.requests, r)
}

// restart makes b, which may be nil, the body that counts, from a position on.
func (r *request) restart(b *body, position int64) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	r.addLocked(position - r.position)
	r.body, r.position = b, position
	if r.advanced.IsZero() {
		r.advanced = time.Now()
	}
}

// advance counts bytes that were read from b, and returns how many more must have arrived by now.
func (r *request) advance(b *body, bytes int64) (arrived int64) {
	r.meter.mu.Lock()
	defer r.meter.mu.Unlock()
	if r.body != b { // net/http may still read a body after its call has returned
		return 0
	}
	now := time.Now()
	r.meter.countLocked(now, bytes)
	r.addLocked(bytes)
	r.position += bytes
	if r.position > r.furthest {
		r.furthest, r.advanced = r.position, now
	}
	return min(bytes, r.position-bufferedMax)
}

// attempt sends the content once, and releases the permit.
func (r *request) attempt(ctx context.Context, p *permit, bytes int64, send func(Pace) error) error {
	defer r.link.release(p)
	err := send(func(content io.Reader) io.Reader {
		b := &body{ctx: ctx, from: content, request: r, permit: p}
		r.restart(b, 0)
		return b
	})
	if err != nil {
		r.restart(nil, 0)
		r.link.slowDown()
		return err
	}
	r.restart(nil, bytes)
	r.link.deliver(p, min(bytes, bufferedMax))
	r.acknowledged.Store(true)
	return nil
}

// body is content that is counted, and read no faster than the link's limit.
type body struct {
	ctx     context.Context
	from    io.Reader
	request *request
	permit  *permit
}

func (b *body) Read(p []byte) (int, error) {
	link := b.request.link
	if link.limiter != nil {
		p = p[:min(len(p), link.limiter.Burst())]
	}
	n, err := b.from.Read(p)
	if link.limiter != nil && n > 0 {
		if err := link.limiter.WaitN(b.ctx, n); err != nil {
			return 0, err
		}
	}
	if arrived := b.request.advance(b, int64(n)); arrived > 0 {
		link.deliver(b.permit, arrived)
	}
	return n, err
}
