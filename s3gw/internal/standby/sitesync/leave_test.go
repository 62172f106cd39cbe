package sitesync

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ashlar/s3gw/store"
)

func TestRemoveSendsTheBacklog(t *testing.T) {
	for _, busy := range []bool{false, true} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			w.must(east.createBucket("bucket", ""))
			w.pair(time.Hour)
			var writer sync.WaitGroup
			var left atomic.Bool
			writer.Go(func() {
				for i := 0; busy && !left.Load(); i++ {
					_, _ = east.any().put(t.Context(), store.PutRequest{Bucket: "bucket", Key: fmt.Sprint("other", i)}, "x") // only a load
					time.Sleep(40 * time.Millisecond)
				}
			})
			for i := range 20 {
				east.put("bucket", fmt.Sprint(i), "last")
			}
			err := east.any().Remove(t.Context(), false)
			left.Store(true)
			writer.Wait()
			w.must(err)
			w.must(west.any().Remove(t.Context(), false))
			for i := range 20 {
				west.has("bucket", fmt.Sprint(i), "last")
			}
		})
	}
}

func TestRemoveNeedsConsentToABacklog(t *testing.T) {
	for _, outcome := range []string{"consent", "link returns", "standby leaves"} {
		inWorld(t, func(t *testing.T, w *world, east, west *site) {
			ctx := t.Context()
			w.must(east.createBucket("bucket", ""))
			w.pair(time.Hour)
			w.cut.Store(true)
			east.put("bucket", "k", "unsent")
			wantError(t, east.any().Remove(ctx, false), "--accept-missing-writes")
			if role := east.status().Role; role != primary {
				t.Fatalf("the site is %s", role)
			}
			switch outcome {
			case "consent":
				w.must(east.any().Remove(ctx, true))
			case "link returns":
				w.cut.Store(false)
				w.sync()
				w.must(east.any().Remove(ctx, false))
				west.has("bucket", "k", "unsent")
			default:
				w.must(west.any().Remove(ctx, true))
				w.cut.Store(false)
				w.must(east.any().Remove(ctx, false))
			}
			if role := east.status().Role; role != none {
				t.Errorf("%s: the site is %s", outcome, role)
			}
		})
	}
}
