// Package governor shares the time of CPUs and disks among clients. It measures neither: it paces the heavy
// clients as far as the requests of light ones are late. Costs are in bytes of a transfer that takes as long.
//
// Only time frees the way, so pacing cannot deadlock, and a slow client costs only what it moves.
//
// The package knows nothing of S3 or HTTP. The gateway says what each step costs, and which requests to observe.
package governor

import (
	"cmp"
	"context"
	"math"
	"runtime"
	"slices"
	"sync"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
)

const (
	// heavyFactor is how many times as much a client must use as another to be heavy beside it.
	heavyFactor = 2
	// useHalves and flowHalves are the half-lives of what a client has used, and of an account's present rate.
	useHalves, flowHalves = 2 * time.Second, 200 * time.Millisecond
	// startPerCore is the rate with which an account begins beside other clients. Twice its present rate
	// is added, so a flood takes a few tenths of a second to build up, in which it can be noticed.
	startPerCore = 16 * ashlar.MiB
	// presumedPeak times that rate is the least that an account is taken to have reached.
	presumedPeak = 4
	// An account can save up its rate for freeBurst, and under a limit for limitedBurst.
	freeBurst, limitedBurst = 50 * time.Millisecond, 4 * time.Millisecond
	// expressStep is what a light user may overdraw, so that one large step does not hold up the others.
	expressStep = 512 * ashlar.KiB
	// A client is forgotten, with its limit, when it has been idle for forgetAfter.
	forgetAfter = time.Second
)

// Governor is safe for concurrent use.
type Governor struct {
	patience time.Duration
	start    float64 // a rate

	mu       sync.Mutex
	accounts map[string]*spender
	heaviest *spender
	sweptAt  time.Time
	steering
}

// spender is an account or one of its users.
type spender struct {
	used     fading
	lastSeen time.Time
	queue    []*expense // of a user
	*share              // of an account
}

// share is the pace of an account.
type share struct {
	users    map[string]*spender
	heaviest *spender
	waiting  []*spender // users, in the order of their turns
	timer    *time.Timer

	flow    fading  // a rate
	peak    float64 // the highest flow, unless a probe has lowered it
	limit   growing // a rate, or 0
	balance float64
	// stoppedUntil holds back all but its light users.
	stoppedUntil time.Time
	// express is what light users may still spend ahead of the queue. They get at most half of the rate,
	// because every new user and address looks light.
	express    float64
	balancedAt time.Time
	reassigned bool // it has passed an expense on to another client
}

type expense struct {
	cost    float64
	granted chan struct{}
}

// fading is a number that halves again and again.
type fading struct {
	value  float64
	at     time.Time
	halves time.Duration
}

func (f *fading) get(now time.Time) float64 {
	if elapsed := now.Sub(f.at); f.value != 0 && elapsed >= time.Millisecond {
		f.value, f.at = f.value*math.Exp2(-float64(elapsed)/float64(f.halves)), now
	}
	return f.value
}

// count adds to a fading rate.
func (f *fading) count(cost float64, now time.Time) {
	if f.get(now) == 0 {
		f.at = now
	}
	f.value = max(f.value+cost*math.Ln2/f.halves.Seconds(), 0)
}

// New returns a Governor that delays no expense for longer than patience.
func New(patience time.Duration) *Governor {
	return &Governor{patience: patience, start: float64(startPerCore * runtime.GOMAXPROCS(0)),
		accounts: map[string]*spender{}, steering: steering{idle: map[kind]time.Duration{}}}
}

// Spend waits until the client may do something of that cost. It fails with the context's error, or with
// fairshare.ErrBusy when its patience ends.
func (g *Governor) Spend(ctx context.Context, c fairshare.Client, cost int64) (waited time.Duration, err error) {
	g.mu.Lock()
	now := time.Now()
	a, u := g.find(c, now)
	if g.passes(c, a, u, float64(cost), now) {
		g.mu.Unlock()
		return 0, nil
	}
	e := &expense{float64(cost), make(chan struct{})}
	if len(u.queue) == 0 {
		a.waiting = append(a.waiting, u)
	}
	u.queue = append(u.queue, e)
	g.grant(a, now)
	g.mu.Unlock()
	select {
	case <-e.granted:
	case <-time.After(g.patience):
		g.leaveQueue(a, u, e, e.cost)
		err = fairshare.ErrBusy
	case <-ctx.Done():
		g.leaveQueue(a, u, e, 0)
	}
	return time.Since(now), cmp.Or(ctx.Err(), err)
}

// passes charges an expense that need not queue.
func (g *Governor) passes(c fairshare.Client, a, u *spender, cost float64, now time.Time) bool {
	if !g.isShared(c, now) {
		a.charge(u, cost, now)
		a.limit.value, a.balance = 0, 0
		return true
	}
	g.refill(a, now)
	switch {
	case len(a.waiting) == 0 && a.maySpend(now):
	case a.isLightUser(u, now) && a.express >= 0 && cost <= max(a.express, expressStep):
		a.express -= cost
	default:
		return false
	}
	a.charge(u, cost, now)
	return true
}

func (g *Governor) leaveQueue(a, u *spender, e *expense, charged float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	i := slices.Index(u.queue, e)
	if i < 0 {
		return
	}
	a.use(u, charged, time.Now()) // taken from the balance, those that give up together would stop the account's other users
	u.queue = slices.Delete(u.queue, i, i+1)
	if len(u.queue) == 0 {
		a.waiting = slices.DeleteFunc(a.waiting, func(other *spender) bool { return other == u })
	}
}

// Refund says that an expense was estimated too high. It does not count against a limit, which was derived from
// such estimates.
func (g *Governor) Refund(c fairshare.Client, cost int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	a, u := g.find(c, now)
	a.use(u, -float64(cost), now)
	if _, limited := g.refill(a, now); !limited {
		a.balance += float64(cost)
		g.grant(a, now)
	}
}

// Reassign says that an expense was another client's. That one does not wait for it again.
func (g *Governor) Reassign(from, to fairshare.Client, cost int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	a, u := g.find(from, now)
	a.reassigned = true
	a.use(u, -float64(cost), now)
	a, u = g.find(to, now)
	a.use(u, float64(cost), now)
}

func (g *Governor) find(c fairshare.Client, now time.Time) (a, u *spender) {
	if now.Sub(g.sweptAt) > forgetAfter/4 {
		g.sweep(now)
	}
	a = g.accounts[c.Account]
	if a == nil {
		a = &spender{used: fading{halves: useHalves}, share: &share{users: map[string]*spender{},
			flow: fading{halves: flowHalves}, peak: presumedPeak * g.start}}
		g.accounts[c.Account] = a
	}
	u = a.users[c.User]
	if u == nil {
		u = &spender{used: fading{halves: useHalves}}
		a.users[c.User] = u
	}
	u.lastSeen = now
	g.heaviest, a.heaviest = a.heavier(g.heaviest, now), u.heavier(a.heaviest, now)
	return a, u
}

func (g *Governor) sweep(now time.Time) {
	g.sweptAt, g.heaviest = now, nil
	for id, a := range g.accounts {
		a.heaviest = nil
		for name, u := range a.users {
			if len(u.queue) == 0 && now.Sub(u.lastSeen) > forgetAfter {
				delete(a.users, name)
			} else {
				a.heaviest = u.heavier(a.heaviest, now)
			}
		}
		if len(a.users) == 0 {
			delete(g.accounts, id)
		} else {
			g.heaviest = a.heavier(g.heaviest, now)
		}
	}
}

func (s *spender) heavier(other *spender, now time.Time) *spender {
	if other != nil && other.used.get(now) >= s.used.get(now) {
		return other
	}
	return s
}

func (s *spender) lightBeside(other *spender, now time.Time) bool {
	return other != nil && heavyFactor*s.used.get(now) < other.used.get(now)
}

// isLightUser includes a newcomer beside users whose use was reassigned, as that of handshakes is.
func (a *spender) isLightUser(u *spender, now time.Time) bool {
	return u.lightBeside(a.heaviest, now) || a.reassigned && len(u.queue) == 0 && u.used.get(now) < limitMin/2
}

func (a *spender) maySpend(now time.Time) bool { return a.balance >= 0 && !now.Before(a.stoppedUntil) }

func (a *spender) use(u *spender, cost float64, now time.Time) {
	a.used.count(cost, now)
	u.used.count(cost, now)
}

func (a *spender) charge(u *spender, cost float64, now time.Time) {
	a.balance -= cost
	a.flow.count(cost, now)
	a.use(u, cost, now)
	u.lastSeen = now
	a.peak = max(a.peak, a.flow.value)
}

// refill credits the account with the time that has passed, and returns its rate.
func (g *Governor) refill(a *spender, now time.Time) (rate float64, limited bool) {
	rate, burst := g.start+2*a.flow.get(now), freeBurst
	if limit := a.limit.get(now); limit > 0 && limit < rate {
		rate, burst, limited = limit, limitedBurst, true
	}
	earned := rate * now.Sub(a.balancedAt).Seconds()
	a.balance = min(max(a.balance+earned, -rate*g.patience.Seconds()), rate*burst.Seconds())
	a.express = min(a.express+earned/2, rate*freeBurst.Seconds())
	a.balancedAt = now
	return rate, limited
}

// grant serves an account's users in turn while its balance lasts, and runs again when that should have recovered.
func (g *Governor) grant(a *spender, now time.Time) {
	rate, _ := g.refill(a, now)
	for len(a.waiting) > 0 && a.maySpend(now) {
		u := a.waiting[0]
		e := u.queue[0]
		a.waiting, u.queue = a.waiting[1:], u.queue[1:]
		if len(u.queue) > 0 {
			a.waiting = append(a.waiting, u)
		}
		a.charge(u, e.cost, now)
		close(e.granted)
	}
	if len(a.waiting) == 0 || a.timer != nil {
		return
	}
	due := max(time.Duration(-a.balance/rate*float64(time.Second)), a.stoppedUntil.Sub(now))
	a.timer = time.AfterFunc(min(max(due, time.Millisecond), freeBurst), func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		a.timer = nil
		g.grant(a, time.Now())
	})
}
