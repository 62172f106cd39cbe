package replica

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"ashlar"
)

// BenchmarkIdle reports what a cluster costs that does nothing: 3 hosts that talk over sockets, with
// shards of 3 replicas.
func BenchmarkIdle(b *testing.B) {
	const seconds = 10
	switches := func() int64 {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			b.Fatal(err)
		}
		return int64(usage.Nvcsw)
	}
	for _, shards := range []int{16, 64} {
		b.Run(fmt.Sprint(shards, " shards"), func(b *testing.B) {
			c := newCluster(b, 3, shards, 3, false)
			c.tick, c.overGRPC = defaultTick, true
			begin := time.Now()
			c.startAll()
			for s := range shards {
				c.leaderOf(ashlar.ShardID(s))
			}
			b.ReportMetric(time.Since(begin).Seconds(), "s-to-start")
			time.Sleep(2 * preferTicks * c.tick)
			cpuBefore, switchesBefore := cpu(), switches()
			time.Sleep(seconds * time.Second)
			b.ReportMetric(float64((cpu()-cpuBefore).Milliseconds())/seconds, "cpu-ms/s")
			b.ReportMetric(float64(switches()-switchesBefore)/seconds, "wake-ups/s")
		})
	}
}
