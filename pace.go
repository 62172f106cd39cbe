package ashlar

import (
	"context"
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

// PollTicker is time.NewTicker for a loop that polls until ctx ends.
func PollTicker(ctx context.Context, period time.Duration) *time.Ticker {
	t := time.NewTicker(period)
	if p, ok := ctx.Value(pacerKey{}).(Pacer); ok {
		p.Ticker(t, period)
	}
	return t
}

// PollPause returns the pause between two polls: d, unless ctx has a Pacer.
func PollPause(ctx context.Context, d time.Duration) time.Duration {
	if p, ok := ctx.Value(pacerKey{}).(Pacer); ok {
		return p.Pause(d)
	}
	return d
}
