package ashlar

import (
	"context"
	"sync/atomic"
	"time"
)

// Pacer slows down polling loops. A simulation uses one to pass quiet hours without the
// cost of every tick. It never changes a deadline, a grace period or an age limit.
type Pacer interface {
	// Ticker is given each new ticker of a polling loop, and may reset it at any time.
	Ticker(t *time.Ticker, period time.Duration)
	// Pause returns how long a polling loop sleeps that would sleep for d.
	Pause(d time.Duration) time.Duration
}

type pacerKey struct{}

// WithPacer returns a context whose polling loops follow p.
//
// The pacer is a context value because it must reach every loop that a service starts, as cancellation
// does. It only changes how often they poll: it never decides what is durable, fenced or audited.
func WithPacer(ctx context.Context, p Pacer) context.Context {
	return context.WithValue(ctx, pacerKey{}, p)
}

// PollTicker is time.NewTicker for a loop that polls until ctx ends. To follow AlignPolls, the loop
// resets it to PollPause at each tick.
func PollTicker(ctx context.Context, period time.Duration) *time.Ticker {
	t := time.NewTicker(period)
	if p, ok := ctx.Value(pacerKey{}).(Pacer); ok {
		p.Ticker(t, period)
	}
	return t
}

// PollPause returns the pause between two polls. It is d, unless a Pacer of ctx lengthens it or
// AlignPolls shortens it, by less than a second.
func PollPause(ctx context.Context, d time.Duration) time.Duration {
	if p, ok := ctx.Value(pacerKey{}).(Pacer); ok {
		return p.Pause(d)
	}
	if origin := pollOrigin.Load(); origin != nil {
		return aligned(time.Since(*origin), d)
	}
	return d
}

// pollOrigin is nil until AlignPolls is called.
var pollOrigin atomic.Pointer[time.Time]

// AlignPolls makes the polling loops of this process wake at the same instants, because waking an idle
// process costs more than a poll. The instants count from this call and not from the time of day, so
// that the hosts of a cluster do not all call the quorum at once.
func AlignPolls() { pollOrigin.Store(new(time.Now())) }

// aligned shortens a pause that begins at elapsed, so that it ends on a whole, half or quarter second.
// The unit divides d, so a loop keeps its period after the first pause.
func aligned(elapsed, d time.Duration) time.Duration {
	for _, unit := range []time.Duration{time.Second, time.Second / 2, time.Second / 4} {
		if d > 0 && d%unit == 0 {
			return d - elapsed%unit
		}
	}
	return d
}
