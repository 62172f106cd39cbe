package health

import (
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"
)

const (
	// sampleEvery is the least time between two samples. At most samplesMax are kept.
	sampleEvery = time.Hour
	samplesMax  = 300
	// shownSpan is how far back they are shown.
	shownSpan = 365 * day
	// A forecast is based on the last trendSpan, and needs at least trendSpanMin. It looks trendReach
	// times as far ahead as the period that it is based on.
	trendSpan    = 30 * day
	trendSpanMin = 7 * day
	trendReach   = 10

	day = 24 * time.Hour
)

// Sample is how full the cluster was at a time. Bytes are those of Capacity.
type Sample struct {
	At          time.Time `json:"at"`
	StoredBytes uint64    `json:"stored_bytes"`
	UsableBytes uint64    `json:"usable_bytes"`
}

// Measure adds a sample if there is none from the last hour, and reports whether it did. A new sample
// displaces at most one old one, so that a clock that is wrong for a while does little harm.
func (h *History) Measure(now time.Time, st *Status) bool {
	now = now.UTC().Truncate(time.Second)
	if !st.measured() || slices.ContainsFunc(h.Samples, func(s Sample) bool { return s.At.Sub(now).Abs() < sampleEvery }) {
		return false
	}
	at, _ := slices.BinarySearchFunc(h.Samples, now, func(s Sample, t time.Time) int { return s.At.Compare(t) })
	h.Samples = slices.Insert(h.Samples, at, st.sample(now))
	if len(h.Samples) > samplesMax {
		i := leastMissed(h.Samples, now)
		h.Samples = slices.Delete(h.Samples, i, i+1)
	}
	return true
}

// measured reports whether the used space and the capacity are known. Offline disks may never have
// reported to this leader.
func (st *Status) measured() bool { return st.Room != nil && st.Worst.Missing == 0 }

func (st *Status) sample(now time.Time) Sample {
	return Sample{now, st.Capacity.StoredBytes, st.Capacity.UsableBytes}
}

// shown reports whether a sample is neither too old to be shown nor in the future.
func (s Sample) shown(now time.Time) bool { return !s.At.After(now) && now.Sub(s.At) <= shownSpan }

// leastMissed chooses the sample to forget: one that is not shown, or the one whose gap would
// be the smallest for its age.
func leastMissed(all []Sample, now time.Time) int {
	if i := slices.IndexFunc(all, func(s Sample) bool { return !s.shown(now) }); i >= 0 {
		return i
	}
	at, least := 0, math.Inf(1)
	for i := 1; i < len(all)-1; i++ {
		gap := float64(all[i+1].At.Sub(all[i-1].At)) / float64(now.Sub(all[i].At)+sampleEvery)
		if gap < least {
			at, least = i, gap
		}
	}
	return at
}

// Trend is how full the cluster was, is, and will be. Fields are only ever added.
type Trend struct {
	// Samples end with the current one, unless disks are missing.
	Samples []Sample `json:"samples"`
	// Full: some PUTs are rejected now.
	Full bool `json:"full"`
	// GrowthBytesPerDay is the mean of the last TrendDays; both are 0 if what is stored did not
	// grow steadily, or is not known for long enough.
	GrowthBytesPerDay uint64 `json:"growth_bytes_per_day"`
	TrendDays         int    `json:"trend_days"`
	// FullInDays is when the cluster will be full at this rate; 0 if that is too far ahead to predict.
	FullInDays int `json:"full_in_days"`
}

// Trend combines the samples with the current status.
func (h History) Trend(st Status, now time.Time) Trend {
	t := Trend{Samples: []Sample{}}
	for _, s := range h.Samples {
		if s.shown(now) {
			t.Samples = append(t.Samples, s)
		}
	}
	if !st.measured() {
		return t
	}
	t.Samples = append(t.Samples, st.sample(now.UTC().Truncate(time.Second)))
	space := st.Room
	if len(st.Classes) > 0 && st.Classes[0].Room != nil { // the samples are those of STANDARD
		space = st.Classes[0].Room
	}
	left := space.IntactBytes() + space.ReclaimableBytes
	if t.Full = space.GroupsFull > 0 || left == 0; !t.Full {
		t.forecast(left)
	}
	return t
}

// forecast computes how fast the stored bytes grew, and how long the free space will last. One large
// upload is no trend: each half of the period must have its share of the growth.
func (t *Trend) forecast(left uint64) {
	last := t.Samples[len(t.Samples)-1]
	first := t.Samples[slices.IndexFunc(t.Samples, func(s Sample) bool { return last.At.Sub(s.At) <= trendSpan })]
	span := last.At.Sub(first.At)
	if span < trendSpanMin || last.StoredBytes <= first.StoredBytes {
		return
	}
	grown, half := last.StoredBytes-first.StoredBytes, t.storedAt(first.At.Add(span/2))
	if half < first.StoredBytes+grown/4 || half > last.StoredBytes-grown/4 {
		return
	}
	days := span.Hours() / 24
	perDay := float64(grown) / days
	t.GrowthBytesPerDay, t.TrendDays = uint64(perDay), int(math.Round(days))
	if in := float64(left) / perDay; in <= trendReach*days {
		t.FullInDays = int(math.Ceil(in))
	}
}

// storedAt interpolates linearly between the samples around a time.
func (t *Trend) storedAt(at time.Time) uint64 {
	i := slices.IndexFunc(t.Samples, func(s Sample) bool { return !s.At.Before(at) })
	after := t.Samples[i]
	if i == 0 || after.At.Equal(at) {
		return after.StoredBytes
	}
	before := t.Samples[i-1]
	part := float64(at.Sub(before.At)) / float64(after.At.Sub(before.At))
	return uint64(float64(before.StoredBytes) + part*(float64(after.StoredBytes)-float64(before.StoredBytes)))
}

// Forecast says when the cluster is full, or why nobody knows.
func (t Trend) Forecast() string {
	rate := fmt.Sprintf("at the rate of the last %s, %s a day", plural(t.TrendDays, "day"), Size(t.GrowthBytesPerDay))
	switch {
	case t.Full:
		return "Full now: PUTs are rejected."
	case t.FullInDays > 0:
		return "Full in about " + plural(t.FullInDays, "day") + " " + rate + "."
	case t.TrendDays > 0:
		return fmt.Sprintf("Not full within %s %s.", plural(trendReach*t.TrendDays, "day"), rate)
	}
	return "There is no forecast: it needs at least a week of steady growth."
}

// Some returns up to n samples that are spread evenly over the time, the newest first.
func (t Trend) Some(n int) (some []Sample) {
	if len(t.Samples) == 0 {
		return nil
	}
	last := t.Samples[len(t.Samples)-1]
	step := last.At.Sub(t.Samples[0].At) / time.Duration(max(1, n-1))
	for i, next := len(t.Samples)-1, last.At; i >= 0 && len(some) < n; i-- {
		if s := t.Samples[i]; !s.At.After(next) || i == 0 {
			some = append(some, s)
			next = s.At.Add(-step)
		}
	}
	return some
}

// Percent is the share of the capacity that was in use.
func (s Sample) Percent() uint64 {
	if s.UsableBytes == 0 {
		return 0
	}
	return uint64(float64(s.StoredBytes) / float64(s.UsableBytes) * 100)
}

// linesMax is how many samples are printed.
const linesMax = 20

// Render prints the forecast and how full the cluster was.
func (t Trend) Render(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, t.Forecast())
	fmt.Fprintln(w, "TIME (UTC)\tSTORED\tUSABLE\tFULL")
	for _, s := range t.Some(linesMax) {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d %%\n", s.At.UTC().Format(time.DateTime), Size(s.StoredBytes), Size(s.UsableBytes), s.Percent())
	}
	return w.Flush()
}
