package governor

import "time"

// Requests can be late for a cause that no pacing removes, such as slow disks. So before heavy accounts are slowed
// below their floor, a probe stops them. Lateness that remains is excused, and lateness that goes is theirs.
//
// Lateness is a request's latency divided by the most that is on time.

const (
	// The requests of a probe count once what was in progress has had probeDrain to end.
	probeLasts, probeDrain = 600 * time.Millisecond, 300 * time.Millisecond
	// Late requests at the floor add up to a suspicion, and each request lessens it. So one stall begins no probe.
	suspicionMax, perVeryLate, perLate, perRequest = 200, 130, 3, 1
	// After fruitlessMax probes without a request that counts, they are rare.
	fruitlessMax = 3

	// excuseFactor allows for requests that are later than the few of a probe.
	excuseFactor = 1.5
	// excuseGrowth bounds what one probe adds, because it may have met a stall or the heavy accounts' backlog.
	excuseGrowth = 2
	excuseHalves = time.Minute
	// excuseEndsAfter requests in a row that did not need it show that the other cause has gone.
	excuseEndsAfter = 32
)

type probe struct {
	began time.Time
	// suspects are the fastest of the stopped accounts, with their rates. It is nil between probes.
	suspects map[*spender]float64
	// before and during are the lateness that began the probe, and the worst in it.
	before, during float64

	suspicion int
	fruitless int    // probes in a row
	excuse    fading // a lateness
	onTime    int    // requests in a row
}

// isRunning forgets a probe after which no light client has come.
func (p *probe) isRunning(now time.Time) bool {
	return p.suspects != nil && now.Sub(p.began) < sharedFor
}

// isDue counts a late request at the floor.
func (p *probe) isDue(lateness float64, now time.Time) bool {
	if p.fruitless >= fruitlessMax && now.Sub(p.began) < sharedFor {
		return false
	}
	if lateness >= veryLate {
		p.suspicion += perVeryLate
	} else {
		p.suspicion += perLate
	}
	return p.suspicion >= suspicionMax
}

// excuseFor counts a request, and returns the lateness that the heavy accounts are not blamed for.
func (p *probe) excuseFor(lateness float64, now time.Time) float64 {
	p.suspicion = max(p.suspicion-perRequest, 0)
	p.onTime++
	if lateness > 1 {
		p.onTime = 0
	} else if p.onTime >= excuseEndsAfter {
		p.excuse.value = 0
	}
	return max(p.excuse.get(now), 1)
}

func (g *Governor) beginProbe(heavy []*spender, fastest *spender, lateness float64, now time.Time) {
	g.probe = probe{began: now, suspects: map[*spender]float64{}, before: lateness, excuse: g.probe.excuse, fruitless: g.probe.fruitless}
	least := cutMost * fastest.rate(now)
	for _, a := range heavy {
		if rate := a.rate(now); rate >= least {
			g.probe.suspects[a] = rate
		}
		g.hold(a, max(a.rate(now), a.floor()), probeLasts, now)
	}
}

// followProbe counts a request, and ends the probe if its time is over.
func (g *Governor) followProbe(began time.Time, lateness float64, now time.Time) {
	p := &g.probe
	if since := began.Sub(p.began); since >= probeDrain && since < probeLasts {
		p.during = max(p.during, lateness)
	}
	if now.Sub(p.began) < probeLasts {
		return
	}
	suspects := p.suspects
	p.suspects = nil
	if p.during == 0 { // the light clients send too little to tell, or a backlog outlasts the probe
		p.fruitless++
		return
	}
	p.fruitless = 0
	most := excuseGrowth * max(p.excuse.get(now), 1)
	p.excuse = fading{at: now, halves: excuseHalves}
	if p.during > 1 {
		p.excuse.value = min(excuseFactor*p.during, most)
	}
	if p.before < veryLate*max(p.during, 1) {
		return
	}
	for a, rate := range suspects {
		limit := max(cutMost*rate, limitMin)
		a.peak = floorDivisor * limit
		g.hold(a, limit, 0, now)
	}
}
