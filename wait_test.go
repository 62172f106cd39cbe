package ashlar

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoffDoublesToItsLimit(t *testing.T) {
	b := Backoff{Min: time.Second, Max: 5 * time.Second}
	for n, seconds := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 2: 4, 3: 5, 34: 5, 63: 5, 1 << 30: 5} {
		if got := b.Pause(n); got != seconds*time.Second {
			t.Errorf("pause %d is %v, want %d s", n, got, seconds)
		}
	}
	b.Jitter = true
	seen := map[time.Duration]bool{}
	for range 100 {
		d := b.Pause(1)
		seen[d] = true
		if d < time.Second || d >= 3*time.Second {
			t.Fatalf("a pause of 2 s with jitter is %v", d)
		}
	}
	if len(seen) == 1 {
		t.Error("all pauses are equal")
	}
}

func TestAttemptsEndWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		var seconds []float64
		for range (Backoff{Min: time.Second, Max: 4 * time.Second}).Attempts(ctx) {
			seconds = append(seconds, time.Since(began).Seconds())
		}
		if !slices.Equal(seconds, []float64{0, 1, 3, 7}) || time.Since(began) != 10*time.Second {
			t.Errorf("attempts at %v s, the end after %v", seconds, time.Since(began))
		}
		if err := Sleep(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a sleep after the deadline returned %v", err)
		}
	})
}

func TestSleepUnlessWakes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wake, began := make(chan struct{}), time.Now()
		time.AfterFunc(time.Second, func() { close(wake) })
		if err := SleepUnless(t.Context(), time.Hour, wake); err != nil || time.Since(began) != time.Second {
			t.Errorf("returned %v after %v", err, time.Since(began))
		}
	})
}
