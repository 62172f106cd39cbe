package loop

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTicksEndWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3500*time.Millisecond)
		defer cancel()
		if ticks := slices.Collect(Ticks(ctx, time.Second)); len(ticks) != 3 {
			t.Errorf("got %v", ticks)
		}
	})
}

func TestEachKeepsToItsLimitAndWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, done := time.Now(), make([]bool, 7)
		Each(3, slices.All(done), func(i int, _ bool) { time.Sleep(time.Second); done[i] = true })
		if took := time.Since(began); took != 3*time.Second || slices.Contains(done, false) {
			t.Errorf("%v after %v", done, took)
		}
	})
}
