package ashlar

import (
	"math"
	"testing"
	"time"
)

func TestSumDurationsSaturates(t *testing.T) {
	if got := SumDurations(time.Second, time.Minute); got != 61*time.Second {
		t.Errorf("a second and a minute are %v", got)
	}
	if got := SumDurations(time.Second, math.MaxInt64, math.MaxInt64); got != math.MaxInt64 {
		t.Errorf("the sum has overflowed to %v", got)
	}
}
