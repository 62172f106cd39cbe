// Package ratelimit bounds what one user, bucket or account may take of a gateway: requests and bytes
// per second (Limiter), and responses that stay open (Streams). Each gateway counts by itself.
//
// A Limiter keeps two times for each name: until when its requests, and its bytes, are used up. Each
// request or body moves that time ahead by its cost, and a request is rejected while either time is in
// the future. So a body is never slowed down or cut off; the requests after it wait instead.
package ratelimit

import (
	"sync"
	"time"
)

const (
	// burst is how much idle time a name can save up, to use its rates faster afterwards.
	burst = time.Second
	// costMax is the longest that one body may keep its sender waiting.
	costMax = time.Hour
	// metersMax bounds how many names a Limiter counts at once.
	metersMax = 16384
)

// Rate is the limit of one name. A field that is zero limits nothing.
type Rate struct {
	RequestsPerSecond float64
	BytesPerSecond    float64
}

// meter says until when a name has used up its rates.
type meter struct{ requests, bytes time.Time }

func (m *meter) idle(now time.Time) bool { return !m.requests.After(now) && !m.bytes.After(now) }

// Limiter counts names of one kind, such as users. Admit and Charge accept a nil Limiter, which has no limits.
type Limiter struct {
	usual      Rate
	exceptions map[string]Rate
	mu         struct {
		sync.Mutex
		meters map[string]*meter
	}
}

// New returns a Limiter that gives each name the usual rate, unless it is among the exceptions.
func New(usual Rate, exceptions map[string]Rate) *Limiter {
	l := &Limiter{usual: usual, exceptions: exceptions}
	l.mu.meters = map[string]*meter{}
	return l
}

func (l *Limiter) rateOf(name string) Rate {
	if r, ok := l.exceptions[name]; ok {
		return r
	}
	return l.usual
}

// Admit counts one request and returns zero. If the name has used up its rates, it counts nothing and
// returns how long the client must wait.
func (l *Limiter) Admit(name string, now time.Time) (wait time.Duration) {
	if l == nil {
		return 0
	}
	return l.AdmitAt(name, l.rateOf(name), now)
}

// AdmitAt is Admit for a name whose rate the caller knows, because it can change at run time.
func (l *Limiter) AdmitAt(name string, rate Rate, now time.Time) (wait time.Duration) {
	if rate == (Rate{}) {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.meterLocked(name, now)
	if rate.RequestsPerSecond > 0 {
		wait = m.requests.Sub(now)
	}
	if rate.BytesPerSecond > 0 {
		wait = max(wait, m.bytes.Sub(now))
	}
	if wait <= 0 && rate.RequestsPerSecond > 0 {
		m.requests = advance(m.requests, 1/rate.RequestsPerSecond, now)
	}
	return max(wait, 0)
}

// Charge counts the bytes of a body, as soon as its length is known.
func (l *Limiter) Charge(name string, bytes int64, now time.Time) {
	if l == nil || bytes <= 0 {
		return
	}
	rate := l.rateOf(name).BytesPerSecond
	if rate <= 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.meterLocked(name, now)
	m.bytes = advance(m.bytes, float64(bytes)/rate, now)
}

// advance returns until when a rate is used up after a further cost, in seconds.
func advance(until time.Time, cost float64, now time.Time) time.Time {
	if saved := now.Add(-burst); until.Before(saved) {
		until = saved
	}
	return until.Add(time.Duration(min(cost, costMax.Seconds()) * float64(time.Second)))
}

func (l *Limiter) meterLocked(name string, now time.Time) *meter {
	m := l.mu.meters[name]
	if m != nil {
		return m
	}
	if len(l.mu.meters) >= metersMax {
		l.evictLocked(now)
	}
	m = &meter{}
	l.mu.meters[name] = m
	return m
}

// evictLocked drops the names that need not wait. If all must, it drops any, so that one more fits.
func (l *Limiter) evictLocked(now time.Time) {
	for name, m := range l.mu.meters {
		if m.idle(now) {
			delete(l.mu.meters, name)
		}
	}
	for name := range l.mu.meters {
		if len(l.mu.meters) < metersMax {
			return
		}
		delete(l.mu.meters, name)
	}
}
