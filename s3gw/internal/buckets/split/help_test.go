package split

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
)

func TestHelpOutlastsItsRequestRunsOnceAndLeavesNoTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Splitter{shared: &shared{background: &sync.WaitGroup{}}}
		request, cancel := context.WithCancel(t.Context())
		cancel()
		for round := range 2 {
			started, finish := make(chan context.Context, 2), make(chan struct{})
			for range 2 {
				s.helpOnce(request, "bucket", func(ctx context.Context) { started <- ctx; <-finish })
			}
			ctx := <-started
			synctest.Wait()
			if _, bounded := ctx.Deadline(); !bounded || ctx.Err() != nil || len(started) > 0 {
				t.Errorf("round %d: %d more helpers run beside one with %v: %v", round, len(started), ctx, ctx.Err())
			}
			close(finish)
			s.background.Wait()
			if ctx.Err() == nil {
				t.Errorf("round %d: the context outlives the help", round)
			}
		}
	})
}
