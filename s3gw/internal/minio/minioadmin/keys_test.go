package minioadmin

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyClientDelaysOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			derivations turns
			all         sync.WaitGroup
			served      []string
		)
		ctx, cancel := context.WithTimeout(t.Context(), 9500*time.Millisecond)
		defer cancel()
		for _, user := range append(slices.Repeat([]string{"busy"}, 100), "other") {
			all.Go(func() {
				derivations.run(ctx, []string{user, "gateway"}, func() {
					served = append(served, user)
					time.Sleep(time.Second)
				})
			})
			synctest.Wait()
		}
		all.Wait()
		if len(served) != 10 || served[1] != "other" || len(derivations.queues) != 0 {
			t.Errorf("served %q, and %d queues are left", served, len(derivations.queues))
		}
	})
}
