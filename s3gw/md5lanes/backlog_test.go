package md5lanes

import (
	"crypto/md5"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// Long streams keep to the bounds of the backlogs, and leave nothing queued when they are abandoned.
func TestBacklogs(t *testing.T) {
	const streams = 10
	data := content(rand.New(rand.NewPCG(3, 0)), directBytes+(backlogMax+8)*chunkBytes)
	write := func(t *testing.T, seed uint64) {
		r, got, want := rand.New(rand.NewPCG(4, seed)), New().(*stream), md5.New()
		for p := data[seed:]; len(p) > 0; {
			n := min(len(p), r.IntN(3*chunkBytes))
			got.Write(p[:n])
			want.Write(p[:n])
			backlogs.Lock()
			if len(got.backlog) > backlogMax || backlogs.chunks > queuedMax+2*streams {
				t.Errorf("a backlog of %d chunks, %d in all", len(got.backlog), backlogs.chunks)
			}
			backlogs.Unlock()
			p = p[n:]
			if seed%3 == 0 && r.IntN(8) == 0 {
				sameSum(t, got, want, "seed %d, %d bytes before the end", seed, len(p))
			}
		}
		if seed%5 != 1 {
			sameSum(t, got, want, "seed %d", seed)
			got.Reset()
			sameSum(t, got, md5.New(), "seed %d after Reset", seed)
		}
	}
	eachWidth(t, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			var all sync.WaitGroup
			for seed := range uint64(streams) {
				all.Go(func() { write(t, seed) })
			}
			all.Wait()
			time.Sleep(2 * patience)
			synctest.Wait()
			if backlogs.chunks+backlogs.workers+len(backlogs.streams) > 0 {
				t.Errorf("%d chunks and %d workers are left", backlogs.chunks, backlogs.workers)
			}
		})
	}, 0, 8, 16)
}
