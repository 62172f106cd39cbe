package histogram

import (
	"math"
	"testing"
	"time"
)

func TestBucketsAreContiguous(t *testing.T) {
	for _, s := range []scale{new(Histogram[Coarse]).scale(), new(Histogram[Fine]).scale()} {
		if s.begin(0) != 0 {
			t.Errorf("%+v: the first bucket begins at %v", s, s.begin(0))
		}
		for bucket := range s.last + 1 {
			begin, end := s.begin(bucket), s.begin(bucket+1)
			if begin >= end || s.bucketOf(begin) != bucket || s.bucketOf(end-1) != bucket {
				t.Fatalf("%+v: bucket %d is from %v to %v, which are in %d and %d", s, bucket, begin, end, s.bucketOf(begin), s.bucketOf(end-1))
			}
			if end-begin > max(begin>>s.bits, s.unit) {
				t.Fatalf("%+v: bucket %d is too wide: from %v to %v", s, bucket, begin, end)
			}
		}
		if got := s.bucketOf(math.MaxInt64); got != s.last {
			t.Errorf("%+v: the longest duration is in bucket %d", s, got)
		}
	}
}

func TestCountsAndPercentiles(t *testing.T) {
	const us = time.Microsecond
	var h, other Histogram[Coarse]
	if got := h.Percentile(50); got != 0 {
		t.Errorf("the median of nothing is %v", got)
	}
	for range 95 {
		h.Add(16 * us)
	}
	for range 5 {
		other.Add(50 * us)
	}
	h.Merge(&other)
	if h.Count() != 100 || h.Sum() != 1770*us || h.Below(16*us) != 0 || h.Below(20*us) != 95 || h.Below(time.Hour) != 100 {
		t.Errorf("%+v", h)
	}
	if p95, p96 := h.Percentile(95), h.Percentile(96); p95 != 20*us || p96 != 56*us {
		t.Errorf("p95 is %v, p96 is %v", p95, p96)
	}
	if begin, end := h.Nth(101); end != 1<<29*us {
		t.Errorf("a duration that was not counted is from %v to %v", begin, end)
	}
	h.Halve()
	if h.Count() != 47+2 || h.Below(20*us) != 47 {
		t.Errorf("after halving: %+v", h)
	}
	h.Add(-time.Second)
	if h.Below(us) != 1 {
		t.Error("a negative duration did not count as zero")
	}
}
