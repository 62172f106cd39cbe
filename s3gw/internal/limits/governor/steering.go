package governor

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"time"

	"ashlar"
	"ashlar/internal/fairshare"
)

// A heavy account's limit is steered like TCP's window: it falls when a light client's request is late, and
// grows in between. So it has no effect on a client that is alone or among equals, or where nobody suffers.
// Below a floor it falls only if a probe has shown that the heavy accounts are the cause.

const (
	// A request is late if it takes lateFactor times as long as its kind does on an idle gateway, and lateMargin more.
	lateFactor, lateMargin = 3, 10 * time.Millisecond
	// The light clients' requests are evaluated together for a period, and count if one in lateOneIn was late.
	// Among very many, some are always late.
	period, lateOneIn = 50 * time.Millisecond, 4
	// A late request is put down to chance if it is not veryLate, and the chanceRun before it were on time.
	veryLate, chanceRun = 2, 12

	// A cut leaves that much of a rate: less, the later the request was.
	cutMost, cutLeast = 0.5, 0.8
	// pauseMax bounds how long the heavy accounts stop after a cut, so that what has queued up drains.
	pauseMax = 100 * time.Millisecond
	// limitDoubles is when a limit has doubled after a cut.
	limitDoubles = 3 * time.Second

	// An account's floor is its peak rate divided by floorDivisor.
	floorDivisor = 2.5
	limitMin     = 2 * ashlar.MiB

	// sharedFor is how long the others are paced after a client's last observed request.
	sharedFor = 10 * time.Second
)

// growing is a limit that doubles ever faster, so that one that was cut by chance is soon gone.
type growing struct {
	value float64
	at    time.Time
}

func (l *growing) get(now time.Time) float64 {
	if l.value == 0 {
		return 0
	}
	age := float64(now.Sub(l.at)) / float64(limitDoubles)
	return l.value * math.Exp2(age*age)
}

func (l *growing) set(value float64, now time.Time) { l.value, l.at = value, now }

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
	onTime         int // requests in a row
	probe          probe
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
	target := lateFactor*cmp.Or(g.idle[k], k.presumedIdle()) + lateMargin
	lateness := float64(o.Took) / float64(target)
	if g.probe.isRunning(now) {
		// Not by lightness, which a client can lose while the others are stopped.
		if stopped := a.limit.at.Equal(g.probe.began); !stopped || u.lightBeside(a.heaviest, now) {
			g.followProbe(o.Began, lateness, now)
		}
		return
	}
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
	excuse := g.probe.excuseFor(lateness, now)
	if !g.evaluate(lateness/excuse, now) {
		return
	}
	var heavy []*spender
	for _, other := range g.accounts {
		if isHeavy(other) {
			heavy = append(heavy, other)
		}
	}
	fastest := slices.MaxFunc(heavy, func(a, b *spender) int { return cmp.Compare(a.rate(now), b.rate(now)) })
	g.cutAt = now
	if fastest.rate(now)*cutLeast <= fastest.floor() && g.probe.isDue(lateness/excuse, now) {
		g.beginProbe(heavy, fastest, lateness, now)
	} else {
		g.cut(heavy, fastest, min(max(excuse/lateness, cutMost), cutLeast), min(o.Took-target/2, pauseMax), now)
	}
}

// evaluate counts a light client's request, and reports whether it shows that the heavy ones must slow down.
func (s *steering) evaluate(lateness float64, now time.Time) bool {
	isLate := lateness >= veryLate || lateness > 1 && s.onTime < chanceRun
	s.onTime++
	if lateness > 1 {
		s.onTime = 0
	}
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

// cut limits the heavy accounts to a part of what the fastest of them does, but not below its floor.
func (g *Governor) cut(heavy []*spender, fastest *spender, part float64, pause time.Duration, now time.Time) {
	wanted := part * fastest.rate(now)
	limit := max(wanted, fastest.floor())
	urgent := part == cutMost
	if limit > wanted && !urgent {
		pause = 0
	}
	for _, a := range heavy {
		// One that is still on its way up to the floor has not shown its peak yet.
		if rate := a.rate(now); rate >= wanted && (urgent || a.limit.value > 0 || rate >= a.floor()) {
			g.hold(a, limit, pause, now)
		}
	}
}

// hold sets an account's limit, and stops it for a while.
func (g *Governor) hold(a *spender, limit float64, pause time.Duration, now time.Time) {
	g.refill(a, now)
	a.limit.set(limit, now)
	a.balance, a.stoppedUntil = min(a.balance, 0), now.Add(pause)
}

func (a *spender) floor() float64 { return max(a.peak/floorDivisor, limitMin) }

// rate returns what an account does now. A short stall of the disks or of its client does not lower it.
func (a *spender) rate(now time.Time) float64 {
	return min(max(a.flow.get(now), a.used.get(now)), cmp.Or(a.limit.get(now), math.Inf(1)))
}
