package ratelimit

import (
	"fmt"
	"testing"
	"time"
)

// TestMetersAreBounded: many names cannot fill the memory, and those that must wait are the
// last to be forgotten.
func TestMetersAreBounded(t *testing.T) {
	now := time.Now()
	l := New(Rate{RequestsPerSecond: 1}, map[string]Rate{"waits": {BytesPerSecond: 1}})
	l.Charge("waits", l.RateOf("waits"), 100, now)
	for i := range 3 * metersMax {
		l.Admit(fmt.Sprint(i), l.usual, now, 0)
	}
	if n := len(l.mu.meters); n > metersMax {
		t.Errorf("%d meters", n)
	}
	if l.Admit("waits", l.RateOf("waits"), now, 0) != 99*time.Second {
		t.Error("a name that must wait was forgotten although others were idle")
	}
}

func TestStreamsAreReservedForOthers(t *testing.T) {
	var counts Streams
	var opened []Reader
	for i, want := range []int{96, 32, 0} {
		before := len(opened)
		for user := range 200 {
			if r := (Reader{"op", fmt.Sprint(i), fmt.Sprint(user)}); counts.Open(r) {
				opened = append(opened, r)
			}
		}
		if got := len(opened) - before; got != want {
			t.Errorf("account %d opened %d streams, want %d", i, got, want)
		}
	}
	for _, r := range opened {
		counts.Close(r)
	}
	if len(counts.open) != 0 {
		t.Errorf("left: %v", counts.open)
	}
}

func TestAnotherRateForgivesTheWait(t *testing.T) {
	now, l := time.Now(), New(Rate{}, nil)
	low, high := Rate{BytesPerSecond: 1}, Rate{BytesPerSecond: 1000}
	l.Charge("ann", low, 100, now)
	if wait := l.Admit("ann", Rate{RequestsPerSecond: 5, BytesPerSecond: 1}, now, 0); wait != 99*time.Second {
		t.Errorf("%v after the other rate has changed", wait)
	}
	if wait := l.Charge("ann", high, 3000, now); wait != 2*time.Second {
		t.Errorf("%v at the higher rate", wait)
	}
}
