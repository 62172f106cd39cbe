package ashlar

import (
	"math"
	"time"
)

// SumDurations adds durations that are not negative. The sum saturates, because operators
// write the longest duration for "never".
func SumDurations(list ...time.Duration) (sum time.Duration) {
	for _, d := range list {
		sum += min(d, math.MaxInt64-sum)
	}
	return sum
}
