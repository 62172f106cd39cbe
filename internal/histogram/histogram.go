// Package histogram counts durations, so that their percentiles are known in constant memory.
//
// Each power of two is divided into the same number of buckets, so the error of a percentile is
// a fixed share of its value. With four buckets for each power of two, they begin at:
//
//	0 1 2 3  4 5 6 7  8 10 12 14  16 20 24 28  32 40 48 56 …
//
// A bucket includes its beginning but not its end. The last one also counts all longer durations.
// There are two resolutions: Coarse for the statistics of a running service, Fine for benchmarks.
package histogram

import (
	"math/bits"
	"time"
)

// Coarse has 4 buckets for each power of two of microseconds, up to nine minutes. The end of a
// bucket from 4 µs on is at most 25 % above the durations in it.
type Coarse [28 << coarseBits]uint64

// Fine has 64 buckets for each power of two of nanoseconds, up to three days. The middle of a
// bucket is within 0.8 % of the durations in it.
type Fine [43 << fineBits]uint64

const coarseBits, fineBits = 2, 6

// Histogram counts durations. The zero value is empty and ready, and a copy is independent of the
// original. It is not safe for concurrent use.
type Histogram[Buckets Coarse | Fine] struct {
	buckets Buckets
	count   uint64
	sum     time.Duration
}

// Add counts one duration; a negative one counts as zero.
func (h *Histogram[Buckets]) Add(d time.Duration) {
	d = max(d, 0)
	h.buckets[h.scale().bucketOf(d)]++
	h.count++
	h.sum += d
}

// Merge adds everything that other has counted.
func (h *Histogram[Buckets]) Merge(other *Histogram[Buckets]) {
	for i := range len(h.buckets) {
		h.buckets[i] += other.buckets[i]
	}
	h.count += other.count
	h.sum += other.sum
}

// Halve halves every bucket, rounding down, so that later durations weigh more than earlier ones.
// Sum is only an estimate afterwards.
func (h *Histogram[Buckets]) Halve() {
	h.count = 0
	for i := range len(h.buckets) {
		h.buckets[i] /= 2
		h.count += h.buckets[i]
	}
	h.sum /= 2
}

// Count returns the number of durations.
func (h *Histogram[Buckets]) Count() uint64 { return h.count }

// Sum returns the sum of the durations.
func (h *Histogram[Buckets]) Sum() time.Duration { return h.sum }

// Below returns how many durations were shorter than bound. That is exact if a bucket begins at
// bound; otherwise the bucket that holds bound is left out.
func (h *Histogram[Buckets]) Below(bound time.Duration) (count uint64) {
	for i := range h.scale().bucketOf(max(bound, 0)) {
		count += h.buckets[i]
	}
	return count
}

// Nth returns the bounds of the bucket that holds the nth shortest duration, counted from 1. If
// there are fewer durations, it returns those of the last bucket.
func (h *Histogram[Buckets]) Nth(n uint64) (begin, end time.Duration) {
	s := h.scale()
	bucket, seen := 0, h.buckets[0]
	for seen < n && bucket < s.last {
		bucket++
		seen += h.buckets[bucket]
	}
	return s.begin(bucket), s.begin(bucket + 1)
}

// Percentile returns the end of the bucket that holds a percentile, or 0 if nothing was counted.
func (h *Histogram[Buckets]) Percentile(percent uint64) time.Duration {
	if h.count == 0 {
		return 0
	}
	_, end := h.Nth((h.count*percent + 99) / 100)
	return end
}

// scale maps durations to buckets and back.
type scale struct {
	unit time.Duration // the width of the first buckets
	bits int           // each power of two has 1<<bits buckets
	last int           // the index of the last bucket
}

func (h *Histogram[Buckets]) scale() scale {
	last := len(h.buckets) - 1
	if len(h.buckets) == len(Fine{}) {
		return scale{unit: time.Nanosecond, bits: fineBits, last: last}
	}
	return scale{unit: time.Microsecond, bits: coarseBits, last: last}
}

// bucketOf keeps the leading one of a duration and the s.bits bits after it, as a floating-point
// number does. The number of bits that it drops selects the power of two.
func (s scale) bucketOf(d time.Duration) int {
	units := uint64(d / s.unit)
	dropped := max(bits.Len64(units)-s.bits-1, 0)
	return min(dropped<<s.bits+int(units>>dropped), s.last)
}

// begin returns the shortest duration of a bucket.
func (s scale) begin(bucket int) time.Duration {
	dropped := max(bucket>>s.bits-1, 0)
	kept := bucket - dropped<<s.bits
	return time.Duration(kept) << dropped * s.unit
}
