package health

import (
	"fmt"
	"slices"
	"time"
)

const (
	// A volume can fill within an hour, so it is measured more often than the cluster.
	volumeSampleEvery = time.Minute
	volumeSamplesMax  = 64
	// volumeWarningMax is the longest notice that a forecast gives.
	volumeWarningMax = 30 * day
)

// volumeSpans are the periods in which growth is looked for. Each needs samples for half of its length.
var volumeSpans = [...]time.Duration{10 * time.Minute, time.Hour, 6 * time.Hour, 36 * time.Hour, 7 * day}

// Growth is a rate that has lasted for a time.
type Growth struct {
	BytesPerDay uint64
	Over        time.Duration
}

// VolumeTrend applies the forecast of a Trend to the volume of a state directory. The zero value is ready for use.
type VolumeTrend struct {
	trend  Trend
	growth Growth
	until  time.Time // growth stands until then, so that each compaction of the metadata does not end the warning
}

// Growth returns the rate at which the volume will soon be full, or zero.
func (t *VolumeTrend) Growth() Growth { return t.growth }

// Measure takes a report of the volume.
func (t *VolumeTrend) Measure(now time.Time, v Volume) {
	if n := len(t.trend.Samples); n > 0 {
		switch last := t.trend.Samples[n-1]; {
		case now.Before(last.At) || v.Size > last.UsableBytes+last.UsableBytes/10: // the clock was set back, or the volume enlarged
			*t = VolumeTrend{}
		case now.Sub(last.At) < volumeSampleEvery:
			return
		}
	}
	if v.Size == 0 || v.Free > v.Size {
		return
	}
	samples := append(t.trend.Samples, Sample{At: now, StoredBytes: v.Size - v.Free, UsableBytes: v.Size})
	if len(samples) > volumeSamplesMax {
		i := leastMissed(samples, now, volumeSampleEvery)
		samples = slices.Delete(samples, i, i+1)
	}
	t.trend.Samples = samples
	if g := t.fillingSoon(v); g.BytesPerDay > 0 {
		t.growth, t.until = g, now.Add(min(g.Over, day))
	} else if now.After(t.until) || t.growth.fills(v) > 2*t.growth.reach() {
		t.growth = Growth{}
	}
}

// fillingSoon returns the growth of the shortest period whose forecast reaches the day on which the volume is full.
func (t *VolumeTrend) fillingSoon(v Volume) Growth {
	for _, span := range volumeSpans {
		first, last, steady := t.trend.steadyGrowth(span/2, span)
		// New write-ahead logs grow fast for some minutes. A volume that is half empty can wait for a longer period.
		if !steady || span < time.Hour && v.Free > v.Size/2 {
			continue
		}
		over, grown := last.At.Sub(first.At), last.StoredBytes-first.StoredBytes
		g := Growth{uint64(float64(grown) * float64(day) / float64(over)), over}
		if g.fills(v) <= g.reach() && t.largestStep(first.At) <= grown/2 {
			return g
		}
	}
	return Growth{}
}

// largestStep returns the most that the volume grew between two samples, since a time. As time passes, each step is
// in the middle of some period once, where it would pass for steady growth.
func (t *VolumeTrend) largestStep(since time.Time) (largest uint64) {
	for i, s := range t.trend.Samples[1:] {
		if before := t.trend.Samples[i]; !before.At.Before(since) && s.StoredBytes > before.StoredBytes {
			largest = max(largest, s.StoredBytes-before.StoredBytes)
		}
	}
	return largest
}

func (g Growth) reach() time.Duration { return min(trendReach*g.Over, volumeWarningMax) }

// fills returns when the volume rejects new metadata, but at most a year.
func (g Growth) fills(v Volume) time.Duration {
	days := float64(v.Free-min(v.Free, v.Reserve)) / float64(max(g.BytesPerDay, 1))
	return time.Duration(min(days, 365) * float64(day))
}

// forecast is a sentence that follows another, or nothing.
func (g Growth) forecast(v Volume) string {
	if g.BytesPerDay == 0 {
		return ""
	}
	return fmt.Sprintf(" It grew by %s an hour, and gets there in about %s at that rate.", Size(g.BytesPerDay/24), roughly(g.fills(v)))
}

// roughly rounds down to one unit, but to at least a minute.
func roughly(d time.Duration) string {
	switch {
	case d >= 2*day:
		return plural(int(d/day), "day")
	case d >= 2*time.Hour:
		return plural(int(d/time.Hour), "hour")
	}
	return plural(max(1, int(d/time.Minute)), "minute")
}
