package measure

import (
	"time"

	"ashlar/internal/histogram"
)

// Histogram counts durations. The zero value is empty and ready. It is not safe
// for concurrent use.
type Histogram struct {
	counts histogram.Histogram[histogram.Fine]
	max    time.Duration
}

// Add counts one duration; a negative one counts as zero.
func (h *Histogram) Add(d time.Duration) {
	h.counts.Add(d)
	h.max = max(h.max, d)
}

// Merge adds everything that other counted.
func (h *Histogram) Merge(other *Histogram) {
	h.counts.Merge(&other.counts)
	h.max = max(h.max, other.max)
}

// Count returns the number of durations counted.
func (h *Histogram) Count() uint64 { return h.counts.Count() }

// Max returns the longest duration exactly, zero if there was none.
func (h *Histogram) Max() time.Duration { return h.max }

// Mean returns the exact mean, zero if there was none.
func (h *Histogram) Mean() time.Duration {
	if h.Count() == 0 {
		return 0
	}
	return h.counts.Sum() / time.Duration(h.Count())
}

// Quantile returns the smallest duration that at least the share q (0…1) of all
// durations do not exceed, to within 0.8 %. It never exceeds Max.
func (h *Histogram) Quantile(q float64) time.Duration {
	if h.Count() == 0 {
		return 0
	}
	rank := uint64(q * float64(h.Count()))
	if float64(rank) < q*float64(h.Count()) || rank == 0 {
		rank++
	}
	begin, end := h.counts.Nth(rank)
	return min((begin+end)/2, h.max)
}
