package ashlar

import (
	"context"
	"iter"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns ctx's error, which is nil unless ctx has ended.
func Sleep(ctx context.Context, d time.Duration) error { return SleepUnless(ctx, d, nil) }

// SleepUnless is Sleep that also ends when it receives from wake.
func SleepUnless(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// Backoff is a pause that doubles from Min to Max.
type Backoff struct {
	Min, Max time.Duration
	// Jitter multiplies each pause by a random factor from 0.5 to 1.5, so that rivals do not meet again.
	Jitter bool
}

// Pause returns pause number n, counted from 0.
func (b Backoff) Pause(n int) time.Duration {
	d := b.Max
	n = max(n, 0)
	if b.Min <= b.Max>>n {
		d = b.Min << n
	}
	if b.Jitter && d > 0 {
		return d/2 + rand.N(d)
	}
	return d
}

// Sleep waits for pause number n, and returns ctx's error.
func (b Backoff) Sleep(ctx context.Context, n int) error { return Sleep(ctx, b.Pause(n)) }

// Attempts yields 0, 1, 2, … with the pauses in between. It always yields 0, and ends with ctx.
func (b Backoff) Attempts(ctx context.Context) iter.Seq[int] {
	return func(yield func(int) bool) {
		for n := 0; yield(n) && b.Sleep(ctx, n) == nil; n++ {
		}
	}
}
