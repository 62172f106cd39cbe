package rollcall

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestComparisonsPauseOnlyForClients(t *testing.T) {
	for _, c := range []struct {
		busy       bool
		step, want time.Duration
	}{
		{false, yieldMin, 0},
		{true, yieldMin / 4, 25 * yieldMin},
		{true, 3 * yieldMin, 300 * yieldMin},
		{true, time.Minute, 100 * yieldMax},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := pace{resumed: time.Now()}
			for range 100 {
				time.Sleep(c.step)
				p.yield(t.Context(), func() bool { return c.busy })
			}
			if p.rested != c.want {
				t.Errorf("%+v: the pauses took %v", c, p.rested)
			}
		})
	}
}
