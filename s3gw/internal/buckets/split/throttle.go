package split

import "time"

const (
	// Clients may write one entry for every outpaceBy that a copy takes. A partition then grows by
	// less than half while it splits, so both halves are below the limit.
	outpaceBy          = 4
	delayMin, delayMax = 8 * time.Millisecond, time.Second
	// A switch takes about three steps. If the last one took longer than quickStep, the queues of
	// the shards get up to drainFor to shrink first.
	quickStep, drainFor = 50 * time.Millisecond, time.Second
)

// Pace is how much a split slows the writes to its source, so that its copy can catch up. The zero Pace
// slows nothing.
type Pace struct {
	// Delay precedes each write to the partition.
	Delay time.Duration
	// Drain limits the writes in flight to the entire bucket, so that the commits of the switch do
	// not queue behind them.
	Drain bool
}

// Step describes one step of a copy.
type Step struct {
	// Written entries were added to the redo log meanwhile. Capacity is how many a step can take.
	Written, Capacity int
	Took              time.Duration
	CaughtUp          bool
}

// Throttle finds the Pace at which a copy outruns the clients. A delay, unlike a rate, need not be
// divided among the gateways.
type Throttle struct {
	Pace
	effective time.Time // when the last change of Delay shows in the log
	drained   time.Time
}

// Observe adjusts the Pace, and reports whether the source should be fenced now.
func (t *Throttle) Observe(s Step) (fence bool) {
	now, was := time.Now(), t.Delay
	outpaced := s.Written*outpaceBy > s.Capacity
	switch {
	case now.Before(t.effective):
	case outpaced:
		t.Delay = min(max(2*t.Delay, delayMin), delayMax)
	case 2*s.Written*outpaceBy < s.Capacity:
		t.Delay -= t.Delay / 4
		if t.Delay < delayMin {
			t.Delay = 0
		}
	}
	if t.Delay != was {
		t.effective = now.Add(paceFor + t.Delay)
	}
	if !s.CaughtUp || outpaced && was < delayMax {
		t.Drain = t.Drain && s.CaughtUp
		return false
	}
	t.Drain = t.Drain || s.Written > 0
	if s.Took <= quickStep || s.Written == 0 {
		return true
	}
	if t.drained.IsZero() {
		t.drained = now.Add(drainFor)
	}
	return !now.Before(t.drained)
}
