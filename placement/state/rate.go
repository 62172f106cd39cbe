package state

import (
	"time"

	"ashlar/placement/health"
)

const (
	// A rate is taken over rateWindow, and over rateWindowMin at least.
	rateWindow    = 5 * time.Minute
	rateWindowMin = 500 * time.Millisecond
	sampleEvery   = 10 * time.Second
	// slowStartSteps is how often the beginning of a new window is dropped, once there is enough after it.
	slowStartSteps = 3
)

// rateMeter measures how fast one host rebuilds and moves, from heartbeat to heartbeat. It leaves out the time
// before the work began and its slow start, which would distort the rate of a short rebuild.
type rateMeter struct {
	samples []sample // the oldest first; never empty
	first   sample   // the first report of any work since samples[0]
	steps   int      // see slowStartSteps
	last    sample
}

type sample struct {
	at   time.Time
	done health.Work
}

func newRateMeter(now time.Time) rateMeter {
	return rateMeter{samples: []sample{{at: now}}, last: sample{at: now}}
}

// add records the work since the last heartbeat.
func (r *rateMeter) add(now time.Time, added health.Work) {
	r.last = sample{now, r.last.done.Plus(added)}
	switch {
	case r.last.done.Bytes == 0:
		r.samples[0] = r.last
	case r.first.done.Bytes == 0:
		r.first = r.last
	case added.Bytes > 0 && len(r.samples) == 1 && r.steps < slowStartSteps && now.Sub(r.first.at) >= rateWindowMin:
		r.samples[0], r.first = r.first, r.last
		r.steps++
	}
	if now.Sub(r.samples[len(r.samples)-1].at) >= sampleEvery {
		r.samples = append(r.samples, r.last)
	}
	for len(r.samples) > 1 && now.Sub(r.samples[1].at) >= rateWindow {
		r.samples = r.samples[1:]
	}
}

// rates returns the bytes and the effort in a second.
func (r *rateMeter) rates() (bytes, effort uint64) {
	done, seconds := r.last.done.Minus(r.samples[0].done), max(r.last.at.Sub(r.samples[0].at), rateWindowMin).Seconds()
	return uint64(float64(done.Bytes) / seconds), uint64(float64(done.Effort()) / seconds)
}
