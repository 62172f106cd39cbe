// Package ratelimit bounds what one user, key, bucket or account may take of a gateway: requests and bytes
// per second (Limiter), and responses that stay open (Streams). Each gateway counts by itself.
//
// A Limiter keeps two times for each name: until when its requests, and its bytes, are used up. Each
// request, and each step of a body, moves that time ahead by its cost, and its caller waits for the time.
package ratelimit

import (
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// burst is how much idle time a name can save up, to use its rates faster afterwards.
	burst = time.Second
	// costMax is the longest that one charge may keep its sender waiting.
	costMax = time.Hour
	// metersMax bounds how many names a Limiter counts at once.
	metersMax = 16384
)

// Rate is the limit of one name. A field that is zero limits nothing.
type Rate struct {
	RequestsPerSecond float64
	BytesPerSecond    float64
}

func (r Rate) String() string {
	var limits []string
	if r.RequestsPerSecond > 0 {
		limits = append(limits, strconv.FormatFloat(r.RequestsPerSecond, 'f', -1, 64)+" requests")
	}
	if r.BytesPerSecond > 0 {
		limits = append(limits, strconv.FormatFloat(r.BytesPerSecond, 'f', -1, 64)+" bytes")
	}
	return strings.Join(limits, " and ") + " per second"
}

// meter says until when a name has used up its rates.
type meter struct{ requests, bytes usage }

func (m *meter) idle(now time.Time) bool {
	return !m.requests.until.After(now) && !m.bytes.until.After(now)
}

type usage struct {
	rate  float64
	until time.Time
}

// wait returns for how long the rate is used up. What was owed at another rate is forgiven, so that a
// corrected limit works at once.
func (u *usage) wait(rate float64, now time.Time) time.Duration {
	if u.rate != rate {
		*u = usage{rate: rate}
	}
	return max(u.until.Sub(now), 0)
}

// spend counts requests or bytes.
func (u *usage) spend(amount, rate float64, now time.Time) {
	if saved := now.Add(-burst); u.rate != rate || u.until.Before(saved) {
		*u = usage{rate, saved}
	}
	u.until = u.until.Add(time.Duration(min(amount/rate, costMax.Seconds()) * float64(time.Second)))
}

// Limiter counts names of one kind, such as users. A nil Limiter has no limits.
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

// RateOf returns the configured rate of a name.
func (l *Limiter) RateOf(name string) Rate {
	if l == nil {
		return Rate{}
	}
	if r, ok := l.exceptions[name]; ok {
		return r
	}
	return l.usual
}

// Admit returns how long a request must wait, and counts it unless that is longer than longest. The
// caller names the rate, because some can change at run time.
func (l *Limiter) Admit(name string, rate Rate, now time.Time, longest time.Duration) (wait time.Duration) {
	if rate == (Rate{}) {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.meterLocked(name, now)
	wait = max(m.requests.wait(rate.RequestsPerSecond, now), m.bytes.wait(rate.BytesPerSecond, now))
	if wait <= longest && rate.RequestsPerSecond > 0 {
		m.requests.spend(1, rate.RequestsPerSecond, now)
	}
	return wait
}

// Charge counts bytes of a body, and returns how long it takes until they are within the rate.
func (l *Limiter) Charge(name string, rate Rate, bytes int, now time.Time) (wait time.Duration) {
	if rate.BytesPerSecond <= 0 || bytes <= 0 {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.meterLocked(name, now)
	m.bytes.spend(float64(bytes), rate.BytesPerSecond, now)
	return m.bytes.wait(rate.BytesPerSecond, now)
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
