package health

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"text/tabwriter"
	"time"

	"ashlar/placement/topology"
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
	// UsedBytes is 0 in the samples of versions 1 to 6.
	UsedBytes uint64 `json:"used_bytes,omitempty"`
	// Others has these three figures for the disks of other classes, by gauge.key. They are lists
	// to keep the history small. A Trend has none.
	Others map[string][3]uint64 `json:"others,omitempty"`
}

// gauge is a class, or its small objects if they have their own placement groups.
type gauge struct {
	class    string
	small    bool
	capacity Capacity
	room     *Room
}

func (g gauge) key() string {
	if g.small {
		return g.class + "/small"
	}
	return g.class
}

// gauges begin with that of STANDARD.
func (st *Status) gauges() (all []gauge) {
	for _, c := range st.Classes {
		if c.Capacity == (Capacity{}) { // from a leader of version 6
			return []gauge{{capacity: st.Capacity, room: cmp.Or(c.Room, st.Room)}}
		}
		all = append(all, gauge{c.Name, false, c.Capacity, c.Room})
		if c.SmallCapacity != nil {
			all = append(all, gauge{c.Name, true, *c.SmallCapacity, c.SmallRoom})
		}
	}
	if all == nil {
		return []gauge{{capacity: st.Capacity, room: st.Room}}
	}
	return all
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
		i := leastMissed(h.Samples, now, sampleEvery)
		h.Samples = slices.Delete(h.Samples, i, i+1)
	}
	return true
}

// measured reports whether the used space and the capacity are known. Offline disks may never have
// reported to this leader.
func (st *Status) measured() bool { return st.Room != nil && st.Worst.Missing == 0 }

func (st *Status) sample(now time.Time) Sample {
	all := st.gauges()
	c := all[0].capacity
	s := Sample{At: now, StoredBytes: c.StoredBytes, UsableBytes: c.UsableBytes, UsedBytes: c.UsedBytes}
	if len(all) > 1 {
		s.Others = map[string][3]uint64{}
	}
	for _, g := range all[1:] {
		s.Others[g.key()] = [3]uint64{g.capacity.StoredBytes, g.capacity.UsableBytes, g.capacity.UsedBytes}
	}
	return s
}

// shown reports whether a sample is neither too old to be shown nor in the future.
func (s Sample) shown(now time.Time) bool { return !s.At.After(now) && now.Sub(s.At) <= shownSpan }

// leastMissed chooses the sample to forget: one that is not shown, or the one whose gap would
// be the smallest for its age.
func leastMissed(all []Sample, now time.Time, every time.Duration) int {
	if i := slices.IndexFunc(all, func(s Sample) bool { return !s.shown(now) }); i >= 0 {
		return i
	}
	at, least := 0, math.Inf(1)
	for i := 1; i < len(all)-1; i++ {
		gap := float64(all[i+1].At.Sub(all[i-1].At)) / float64(now.Sub(all[i].At)+every)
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
	// Class is empty in the trend of STANDARD. Small: it is about the small objects of the class.
	Class string `json:"class,omitempty"`
	Small bool   `json:"small_objects,omitempty"`
	// Others are the trends of the other classes, and of small objects with their own placement groups.
	Others []Trend `json:"others,omitempty"`
}

// Trend combines the samples with the current status.
func (h History) Trend(st Status, now time.Time) Trend {
	samples := slices.DeleteFunc(slices.Clone(h.Samples), func(s Sample) bool { return !s.shown(now) })
	if st.measured() {
		samples = append(samples, st.sample(now.UTC().Truncate(time.Second)))
	}
	var all []Trend
	for i, g := range st.gauges() {
		t := Trend{Samples: []Sample{}}
		if i > 0 {
			t.Class, t.Small = g.class, g.small
		}
		for _, s := range samples {
			if other, has := s.Others[g.key()]; i > 0 && has {
				t.Samples = append(t.Samples, Sample{At: s.At, StoredBytes: other[0], UsableBytes: other[1], UsedBytes: other[2]})
			} else if i == 0 {
				s.Others = nil
				t.Samples = append(t.Samples, s)
			}
		}
		if st.measured() && g.room != nil {
			left := g.room.IntactBytes() + g.room.ReclaimableBytes
			if t.Full = g.room.GroupsFull > 0 || left == 0; !t.Full {
				t.forecast(left, g.room.RawPerByte)
			}
		}
		all = append(all, t)
	}
	all[0].Others = all[1:]
	return all[0]
}

// steadyGrowth returns the first and the last sample of a recent period, and whether the stored bytes grew in it.
// One large upload is no trend: each half of the period must have its share of the growth.
func (t *Trend) steadyGrowth(shortest, longest time.Duration) (first, last Sample, steady bool) {
	last = t.Samples[len(t.Samples)-1]
	first = t.Samples[slices.IndexFunc(t.Samples, func(s Sample) bool { return last.At.Sub(s.At) <= longest })]
	span := last.At.Sub(first.At)
	if span < shortest || last.StoredBytes <= first.StoredBytes {
		return first, last, false
	}
	grown, half := last.StoredBytes-first.StoredBytes, t.storedAt(first.At.Add(span/2))
	return first, last, half >= first.StoredBytes+grown/4 && half <= last.StoredBytes-grown/4
}

// forecast computes how fast the stored bytes grew, and how long the free space will last.
func (t *Trend) forecast(left uint64, rawPerByte float64) {
	first, last, steady := t.steadyGrowth(trendSpanMin, trendSpan)
	if !steady {
		return
	}
	span, grown := last.At.Sub(first.At), last.StoredBytes-first.StoredBytes
	days := span.Hours() / 24
	perDay := float64(grown) / days
	t.GrowthBytesPerDay, t.TrendDays = uint64(perDay), int(math.Round(days))
	in := float64(left) / perDay
	if first.UsedBytes > 0 && last.UsedBytes > first.UsedBytes && rawPerByte > 0 {
		// What has come lately, or to another class on these disks, may cost more than the class's content.
		in = float64(left) * rawPerByte / float64(last.UsedBytes-first.UsedBytes) * days
	}
	if in <= trendReach*days {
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

// All returns the trend and its Others.
func (t Trend) All() []Trend { return append([]Trend{t}, t.Others...) }

// Title names the class. It is empty if there is only one trend.
func (t Trend) Title() string {
	switch {
	case t.Small:
		return "Class " + t.Class + ", small objects"
	case t.Class != "" || len(t.Others) > 0:
		return "Class " + cmp.Or(t.Class, topology.Standard)
	}
	return ""
}

// Raw is UsedBytes for people.
func (s Sample) Raw() string {
	if s.UsedBytes == 0 && s.StoredBytes > 0 {
		return "-"
	}
	return Size(s.UsedBytes)
}

// Render prints the forecast for each class, and how full it was.
func (t Trend) Render(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	for i, t := range t.All() {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if title := t.Title(); title != "" {
			fmt.Fprintln(w, title)
		}
		fmt.Fprintln(w, t.Forecast())
		fmt.Fprintln(w, "TIME (UTC)\tSTORED\tUSABLE\tFULL\tRAW USED")
		for _, s := range t.Some(linesMax) {
			fmt.Fprintf(w, "%s\t%s\t%s\t%d %%\t%s\n", s.At.UTC().Format(time.DateTime), Size(s.StoredBytes), Size(s.UsableBytes), s.Percent(), s.Raw())
		}
	}
	return w.Flush()
}
