//go:build integration

package linear

import (
	"sync/atomic"
	"time"
)

const burstEvery = 200 * time.Millisecond

// bursts keeps clients from using all CPU time while the cluster waits for its timers. They all send at the
// same moments, so that they still race, and without a pause when a fault begins or ends.
type bursts struct{ hurried atomic.Int32 }

// pace waits for the next burst.
func (b *bursts) pace() {
	if b.hurried.Load() == 0 {
		awaitBurst()
	}
}

func awaitBurst() { time.Sleep(time.Until(time.Now().Truncate(burstEvery).Add(burstEvery))) }

// hurry returns in the middle of a period without pauses.
func (b *bursts) hurry() {
	b.hurried.Add(1)
	awaitBurst()
	time.AfterFunc(burstEvery, func() { b.hurried.Add(-1) })
	time.Sleep(burstEvery / 2)
}
