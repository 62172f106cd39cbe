package console

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"ashlar/placement/health"
)

// grown is a cluster that takes 10 GiB of 2000 each day, and got half of its disks after 50.
func grown(f *fixture, days int) {
	for d := range days + 1 {
		f.status.Capacity = health.Capacity{StoredBytes: uint64(d) * 10 << 30, UsableBytes: 1000 << 30}
		if d >= 50 {
			f.status.Capacity.UsableBytes = 2000 << 30
		}
		f.status.Room = &health.Room{WritableBytes: f.status.Capacity.UsableBytes - f.status.Capacity.StoredBytes}
		if d < days {
			f.past.Measure(f.now, &f.status)
			f.now = f.now.Add(24 * time.Hour)
		}
	}
}

// TestCapacityIsDrawn: the page has the forecast, the samples as a picture, and some as a table.
func TestCapacityIsDrawn(t *testing.T) {
	f := start(t)
	if page := f.page("/room"); !strings.Contains(page, "There are no samples yet") || strings.Contains(page, "<svg") {
		t.Error(page)
	}
	grown(f, 100)
	page := f.page("/room")
	for _, want := range []string{
		"Full in about 100 days at the rate of the last 30 days, 10.0 GiB a day.", "<div>2.0 TiB</div>", "<time>2026-01-02 03:04</time>", "<time>2026-04-12 03:04 UTC</time>",
		`<td class="n" data-is="Stored">1000.0 GiB</td><td class="n" data-is="Usable">2.0 TiB</td><td class="n" data-is="Full">50 %</td>`, "ashlar capacity<",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	for shape, want := range map[string]string{"polygon": "0,300 0.0,300.0 10.0,298.5 | 1000.0,150.0 1000,300", "polyline": "0.0,150.0 10.0,150.0 | 1000.0,0.0 "} {
		points := regexp.MustCompile(`<` + shape + ` points="([^"]*)"`).FindStringSubmatch(page)
		begin, end, _ := strings.Cut(want, " | ")
		if points == nil || !strings.HasPrefix(points[1], begin) || !strings.HasSuffix(points[1], end) {
			t.Fatalf("%s: %q, want %s", shape, points, want)
		}
		for _, at := range strings.FieldsFunc(points[1], func(r rune) bool { return r == ' ' || r == ',' }) {
			if n, err := strconv.ParseFloat(at, 64); err != nil || n < 0 || n > trendWidth {
				t.Errorf("%s: %s is outside", shape, at)
			}
		}
	}
}

// TestCapacityOfOneMoment has a table and no picture.
func TestCapacityOfOneMoment(t *testing.T) {
	f := start(t)
	grown(f, 0)
	if page := f.page("/room"); strings.Contains(page, "<svg") || strings.Count(page, `data-is="Stored"`) != 1 {
		t.Error(page)
	}
}

// TestEventsAreListed, the newest first, and names in them are text.
func TestEventsAreListed(t *testing.T) {
	f := start(t)
	if page := f.page("/events"); !strings.Contains(page, "No events have been recorded") {
		t.Error(page)
	}
	f.past.Note(health.Event{At: f.now, Code: health.HostDown, Severity: health.Warning, Subject: "b1", Text: "b1 is down."})
	f.past.Note(health.Event{At: f.now.Add(time.Minute), Code: health.HostDown, Severity: health.Notice, Over: true, Subject: wild, Text: wild})
	page := f.page("/events")
	wantText(t, page, 2)
	down, over := strings.Index(page, `<tr class="warning"><th scope="row"><time>2026-01-02 03:04:05</time></th><td><b>warning</b></td><td class="code">HOST_DOWN</td><td>b1</td><td>b1 is down.</td>`),
		strings.Index(page, `<tr class="over"><th scope="row"><time>2026-01-02 03:05:05</time>`)
	if over < 0 || down < over || !strings.Contains(page, "ashlar events<") {
		t.Error(page)
	}
}
