package peer

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// attemptsMax is how many clients are remembered.
const attemptsMax = 4096

// Attempts bounds how often one client may fail: Burst times at once, then PerSecond.
type Attempts struct {
	PerSecond float64
	Burst     int

	mu sync.Mutex
	of map[string]*rate.Limiter // guarded by mu
}

// May reports whether the client at an address may try once more.
func (a *Attempts) May(address string, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	l := a.of[network(address)]
	return l == nil || l.TokensAt(now) >= 1
}

// Failed counts a failure of the client at an address.
func (a *Attempts) Failed(address string, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	address = network(address)
	l := a.of[address]
	if l == nil {
		if a.of == nil {
			a.of = map[string]*rate.Limiter{}
		} else if len(a.of) >= attemptsMax {
			a.evictLocked(now)
		}
		l = rate.NewLimiter(rate.Limit(a.PerSecond), a.Burst)
		a.of[address] = l
	}
	l.AllowN(now, 1)
}

// evictLocked forgets the quarter of the clients that have the most attempts left. If it freed only one
// entry, two new clients could evict each other and never reach the limit.
func (a *Attempts) evictLocked(now time.Time) {
	clients := slices.SortedFunc(maps.Keys(a.of), func(x, y string) int {
		return cmp.Compare(a.of[y].TokensAt(now), a.of[x].TokensAt(now))
	})
	for _, client := range clients[:len(clients)/4] {
		delete(a.of, client)
	}
}

// network is what counts as one client: an address, or a network of IPv6.
func network(address string) string {
	if a, err := netip.ParseAddr(address); err == nil && a.Is6() && !a.Is4In6() {
		if p, err := a.Prefix(64); err == nil {
			return p.String()
		}
	}
	return address
}
