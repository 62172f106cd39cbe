package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

// holding is the status of a cluster that has so many bytes of 1000.
func holding(stored uint64) *Status {
	return &Status{Capacity: Capacity{StoredBytes: stored, UsableBytes: 1000}, Room: &Room{WritableBytes: 1000 - stored}}
}

// TestEventsAreBounded in number and in length, and keep the order in which they came.
func TestEventsAreBounded(t *testing.T) {
	var h History
	for i := range 2 * eventsMax {
		// The clock is set back with every event.
		h.Note(Event{At: noon.Add(-time.Duration(i) * time.Hour), Code: "X", Subject: fmt.Sprint(i), Text: strings.Repeat("ä", eventTextMax) + "end"})
	}
	all := h.Latest()
	if len(all) != eventsMax || all[0].Subject != fmt.Sprint(2*eventsMax-1) || all[eventsMax-1].Subject != fmt.Sprint(eventsMax) {
		t.Errorf("%d events from %s to %s", len(all), all[0].Subject, all[len(all)-1].Subject)
	}
	if text := all[0].Text; !utf8.ValidString(text) || len(text) > eventTextMax+len("…") || !strings.HasSuffix(text, "ä…") {
		t.Errorf("the text is %q", text)
	}
}

// TestEventsAreOneLineEach, whatever a host calls itself.
func TestEventsAreOneLineEach(t *testing.T) {
	var b strings.Builder
	err := RenderEvents(&b, []Event{
		{At: noon, Code: HostDown, Severity: Warning, Subject: "a\n1\t\x1b[31m", Text: "x\r\ny"},
		{At: noon, Code: HostDown, Severity: Notice, Over: true, Subject: "a1", Text: "It is over."},
		{At: noon, Code: OrderCode, Severity: Notice, Text: "moves are paused"},
	})
	const want = "" +
		"TIME (UTC)           KIND     CODE       SUBJECT    WHAT\n" +
		"2026-03-01 12:00:00  warning  HOST_DOWN  a\uFFFD1\uFFFD\uFFFD[31m  x\uFFFD\uFFFDy\n" +
		"2026-03-01 12:00:00  over     HOST_DOWN  a1         It is over.\n" +
		"2026-03-01 12:00:00  order    ORDER      -          moves are paused\n"
	if err != nil || b.String() != want {
		t.Errorf("%v, printed\n%s\nwant\n%s", err, b.String(), want)
	}
}

// TestSamplesOfAYear are few, and close together where they are new.
func TestSamplesOfAYear(t *testing.T) {
	var h History
	now := noon
	for range 400 * 24 * 2 { // every half hour
		now = now.Add(30 * time.Minute)
		h.Measure(now, holding(1))
	}
	if len(h.Samples) != samplesMax {
		t.Errorf("%d samples", len(h.Samples))
	}
	if age := now.Sub(h.Samples[0].At); age < 350*day {
		t.Errorf("the oldest is of %v ago", age)
	}
	for i, s := range h.Samples[1:] {
		gap, age := s.At.Sub(h.Samples[i].At), now.Sub(h.Samples[i].At)
		if gap < time.Hour || gap > time.Hour+age/8 {
			t.Errorf("%v without a sample, %v ago", gap, age)
		}
	}
}

// TestSamplesAndClocks: a clock that is wrong for a day does not cost the year.
func TestSamplesAndClocks(t *testing.T) {
	for name, wrong := range map[string]time.Duration{"years ahead": 5 * 365 * day, "years behind": -40 * 365 * day, "a day behind": -day} {
		var h History
		now := noon
		pass := func(off time.Duration, days int) {
			for range days * 24 {
				now = now.Add(time.Hour)
				h.Measure(now.Add(off), holding(1))
			}
		}
		pass(0, 300)
		pass(wrong, 1)
		if len(h.Samples) > samplesMax {
			t.Errorf("%s: %d samples", name, len(h.Samples))
		}
		pass(0, 1)
		trend := h.Trend(*holding(1), now)
		if n := len(trend.Samples); n < samplesMax*4/5 {
			t.Errorf("%s: %d samples are left", name, n)
		}
		for i, s := range trend.Samples {
			if s.At.Before(noon) || s.At.After(now) || i > 0 && s.At.Before(trend.Samples[i-1].At) {
				t.Errorf("%s: sample %d is of %v", name, i, s.At)
			}
		}
	}
}

// TestForecast says when the cluster is full only where it grew steadily for a while.
func TestForecast(t *testing.T) {
	for _, c := range []struct {
		name string
		days int
		// stored is how much of 1000 bytes there is after so many days.
		stored func(day int) uint64
		want   string
	}{
		{"steady", 40, func(d int) uint64 { return uint64(10 * d) }, "Full in about 60 days at the rate of the last 30 days, 10 B a day."},
		{"ten days old", 10, func(d int) uint64 { return uint64(20 * d) }, "Full in about 40 days at the rate of the last 10 days, 20 B a day."},
		{"slow", 40, func(d int) uint64 { return uint64(d) }, "Not full within 300 days at the rate of the last 30 days, 1 B a day."},
		{"new", 6, func(d int) uint64 { return uint64(50 * d) }, "There is no forecast"},
		{"one upload", 40, func(d int) uint64 { return uint64(500 * (d / 35)) }, "There is no forecast"},
		{"shrinks", 40, func(d int) uint64 { return uint64(900 - d) }, "There is no forecast"},
		{"as it was", 40, func(int) uint64 { return 5 }, "There is no forecast"},
		{"full", 40, func(d int) uint64 { return uint64(25 * d) }, "Full now"},
	} {
		var h History
		for d := range c.days {
			h.Measure(noon.Add(time.Duration(d)*day), holding(c.stored(d)))
		}
		trend := h.Trend(*holding(c.stored(c.days)), noon.Add(time.Duration(c.days)*day))
		if got := trend.Forecast(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s", c.name, got)
		}
	}
}

// TestNothingIsMeasuredWhileDisksAreMissing: what is on them may not be known.
func TestNothingIsMeasuredWhileDisksAreMissing(t *testing.T) {
	var h History
	for _, spoil := range []func(*Status){func(st *Status) { st.Room = nil }, func(st *Status) { st.Worst.Missing = 1 }} {
		st := holding(500)
		spoil(st)
		if h.Measure(noon, st) || len(h.Trend(*st, noon).Samples) != 0 {
			t.Errorf("measured %+v", h.Samples)
		}
	}
}

// TestTrendIsPrinted with a few lines, from now to the first sample.
func TestTrendIsPrinted(t *testing.T) {
	var h History
	for d := range 100 {
		h.Measure(noon.Add(time.Duration(d)*day), holding(uint64(5*d)))
	}
	now, b := noon.Add(100*day), strings.Builder{}
	if err := h.Trend(*holding(500), now).Render(&b); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if n := len(lines) - 2; n < linesMax/2 || n > linesMax {
		t.Errorf("%d lines", n)
	}
	for i, want := range map[int]string{
		0:              "Full in about 100 days at the rate of the last 30 days, 5 B a day.",
		1:              "TIME (UTC)           STORED  USABLE  FULL  RAW USED",
		2:              "2026-06-09 12:00:00  500 B   1000 B  50 %  -",
		len(lines) - 1: "2026-03-01 12:00:00  0 B     1000 B  0 %   0 B",
	} {
		if lines[i] != want {
			t.Errorf("line %d is %q, want %q", i, lines[i], want)
		}
	}
}
