package governor

import (
	"cmp"
	"math"
	"math/bits"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
)

// A heavy account's limit is steered like TCP's window: it falls when a light client's request is late, and
// grows in between. So it has no effect on a client that is alone or among equals, or where nobody suffers.

const (
	// A request is late if it takes lateFactor times as long as its kind does on an idle gateway, and lateMargin more.
	lateFactor, lateMargin = 3, 10 * time.Millisecond
	// The light clients' requests are evaluated together for a period, and count if one in lateOneIn was late.
	// Among very many, some are always late.
	period, lateOneIn = 50 * time.Millisecond, 4

	cutTo        = 0.8
	limitDoubles = 4 * time.Second
	// pauseMax bounds how long the heavy accounts stop after a cut, so that what has queued up drains.
	pauseMax = 100 * time.Millisecond

	// If requests are late although the heavy accounts are down to their peak rate divided by floorDivisor, something
	// else is probably the cause. More latency is then excused, and the limits grow again.
	floorDivisor = 4
	limitMin     = 2 * ashlar.MiB
	peakHalves   = time.Minute
	excuseHalves = time.Minute

	// sharedFor is how long the others are paced after a client's last observed request.
	sharedFor = 10 * time.Second
)

// kind is a class of requests that take about equally long.
type kind struct {
	operation string
	size      int // the bits of its bytes, beyond those of smallBytes
}

const smallBytes = 64 * ashlar.KiB

// presumedIdle serves for a kind that was never seen on an idle gateway.
func (k kind) presumedIdle() time.Duration { return 250 * time.Microsecond << k.size }

// An Observation is a request that has ended.
type Observation struct {
	Client    fairshare.Client
	Operation string // one of few
	Bytes     int64
	Began     time.Time
	// Took excludes the time in which the request waited for its own client or its pace.
	Took time.Duration
	// Alone says that no other request was in progress.
	Alone bool
}

type steering struct {
	// latest are the last two different clients that were observed.
	latest [2]struct {
		fairshare.Client
		at time.Time
	}
	idle           map[kind]time.Duration // latencies
	checkedAt      time.Time
	cutAt          time.Time
	observed, late int
}

// learnIdle rises faster than it falls, and so stays near the slower requests, but one outlier moves it little.
func (s *steering) learnIdle(k kind, took time.Duration) {
	idle := cmp.Or(s.idle[k], took)
	if took > idle {
		s.idle[k] = idle + min(took-idle, idle)/8
	} else {
		s.idle[k] = idle - (idle-took)/16
	}
}

// isShared reports whether another client has been observed lately.
func (s *steering) isShared(c fairshare.Client, now time.Time) bool {
	other := s.latest[0]
	if other.Client == c {
		other = s.latest[1]
	}
	return now.Sub(other.at) < sharedFor
}

// Observe steers the pace of heavy clients by a request.
func (g *Governor) Observe(o Observation) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	if g.latest[0].Client != o.Client {
		g.latest[1], g.latest[0].Client = g.latest[0], o.Client
	}
	g.latest[0].at = now
	a, u := g.find(o.Client, now)
	k := kind{o.Operation, bits.Len64(uint64(o.Bytes / smallBytes))}
	isHeavy := func(other *spender) bool {
		return a.lightBeside(other, now) || other == a && u.lightBeside(a.heaviest, now)
	}
	if !isHeavy(g.heaviest) && !isHeavy(a) {
		if o.Alone {
			g.learnIdle(k, o.Took)
		}
		return
	} else if o.Began.Before(g.cutAt) {
		return
	}
	excused := g.heaviest.excused[k]
	target := lateFactor*cmp.Or(g.idle[k], k.presumedIdle()) + lateMargin + time.Duration(excused.get(now))
	if g.evaluate(o.Took > target, now) && !g.cut(isHeavy, min(o.Took-target/2, pauseMax), now) {
		g.heaviest.excused[k] = fading{excused.value + float64(min(o.Took*3/2-target, target)), now, excuseHalves}
	}
}

// evaluate counts a light client's request, and reports whether it shows that the heavy ones must slow down.
func (s *steering) evaluate(isLate bool, now time.Time) bool {
	s.observed++
	if isLate {
		s.late++
	}
	if now.Sub(s.checkedAt) < period {
		return false
	}
	tooMany := s.late*lateOneIn >= s.observed
	if tooMany && !isLate { // the next late one decides, because it knows by how much
		return false
	}
	s.checkedAt, s.observed, s.late = now, 0, 0
	return tooMany
}

// cut limits the heavy accounts to less than the fastest of them does. It reports false if that waits at its floor.
func (g *Governor) cut(isHeavy func(*spender) bool, pause time.Duration, now time.Time) (helps bool) {
	var fastest *spender
	var rate float64
	for _, a := range g.accounts {
		if isHeavy(a) && a.rate(now) >= rate {
			fastest, rate = a, a.rate(now)
		}
	}
	heldBack := now.Sub(fastest.waitedAt) < flowHalves
	if !heldBack && fastest.peak.get(now) > 2*rate { // then the peak was that of cheaper requests
		fastest.peak.value /= 2
	}
	floor := max(fastest.peak.get(now)/floorDivisor, limitMin)
	limit := max(cutTo*rate, floor)
	if limit == floor {
		pause = 0
	}
	for _, a := range g.accounts {
		if isHeavy(a) && a.rate(now) >= cutTo*rate {
			g.refill(a, now)
			a.limit.set(limit, now)
			a.balance = min(a.balance, -limit*pause.Seconds())
		}
	}
	g.cutAt = now
	return limit > floor || !heldBack
}

// rate returns what an account does now. A short stall of the disks or of its client does not lower it.
func (a *spender) rate(now time.Time) float64 {
	return min(max(a.flow.get(now), a.used.get(now)), cmp.Or(a.limit.get(now), math.Inf(1)))
}
