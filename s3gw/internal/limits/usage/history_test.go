package usage

import (
	"math/rand/v2"
	"testing"
	"time"

	"ashlar"
)

// Gateways measure a bucket while others are between their read and their commit, requests and
// responses are lost, and empty buckets are forgotten. The account's total must always be the sum
// of the stored sizes, and the true size after a measurement that nothing disturbs.
func TestOverlappingMeasurementsCountOnce(t *testing.T) {
	for seed := range uint64(20) {
		inCluster(t, func(c *cluster) {
			rnd, buckets, conflicts := rand.New(rand.NewPCG(seed, 0)), []string{"a", "b"}, 0
			gateways := []*Meter{c.gateway(), c.gateway()}
			load := func(bucket string) *stored {
				s, err := gateways[0].load(c.Context(), subject{lab, bucket})
				if err != nil {
					c.Fatal(err)
				}
				return s
			}
			expectTotal := func(of string, size func(bucket string) int64) {
				total, err := gateways[0].Total(c.Context(), lab)
				if sum := size("a") + size("b"); err != nil || total != sum {
					c.Fatalf("seed %d: the total is %d, and the %s sizes add up to %d: %v", seed, total, of, sum, err)
				}
			}
			step := func() {
				bucket := buckets[rnd.IntN(len(buckets))]
				switch rnd.IntN(4) {
				case 0, 1:
					c.size(bucket).Store(100 * rnd.Int64N(3))
				case 2:
					time.Sleep((MonthsKept + 2) * 31 * 24 * time.Hour / 2)
				}
				err := gateways[rnd.IntN(len(gateways))].measure(c.Context(), load(bucket), rnd.IntN(4) == 0)
				if isConflict(err) {
					conflicts++
				} else if err != nil && !ashlar.Is(err, ashlar.Unavailable) {
					c.Fatal(err)
				}
				expectTotal("stored", func(bucket string) int64 { return load(bucket).last().Bytes })
			}
			c.lose = func() (request, response bool) { // it runs just before each commit
				if rnd.IntN(2) == 0 {
					step()
				}
				return rnd.IntN(10) == 0, rnd.IntN(10) == 0
			}
			for range 100 {
				step()
			}
			if conflicts == 0 {
				c.Errorf("seed %d: no measurements have overlapped", seed)
			}

			c.lose = func() (_, _ bool) { return }
			for _, bucket := range buckets {
				if err := gateways[0].measure(c.Context(), load(bucket), false); err != nil {
					c.Fatal(err)
				}
			}
			expectTotal("true", func(bucket string) int64 { return c.size(bucket).Load() })
		})
	}
}
