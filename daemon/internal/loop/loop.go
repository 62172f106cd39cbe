// Package loop has the loops that the daemon's background work is made of.
//
// A worker ranges over Ticks if it polls, or over Receive if others Wake it. All of it works in the
// simulation's virtual time. Waiting and back-off are in the root package, and package parallel
// shares one step among a few goroutines.
package loop

import (
	"context"
	"iter"
	"time"

	"ashlar"
)

// Receive yields what arrives on ch until ctx ends.
func Receive[T any](ctx context.Context, ch <-chan T) iter.Seq[T] {
	return func(yield func(T) bool) {
		for {
			select {
			case <-ctx.Done():
				return
			case v := <-ch:
				if !yield(v) {
					return
				}
			}
		}
	}
}

// Ticks yields the ticks of an ashlar.PollTicker until ctx ends.
func Ticks(ctx context.Context, every time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := ashlar.PollTicker(ctx, every)
		defer tick.Stop()
		for now := range Receive(ctx, tick.C) {
			tick.Reset(ashlar.PollPause(ctx, every))
			if !yield(now) {
				return
			}
		}
	}
}

// Wake signals on a channel of capacity 1, unless a signal is waiting there.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
