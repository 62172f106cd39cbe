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
