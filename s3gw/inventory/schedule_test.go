package inventory

import (
	"testing"
	"time"

	"ashlar/s3gw/s3"
)

func TestNextReport(t *testing.T) {
	const day = 24 * time.Hour
	sunday := time.Date(2030, 1, 6, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		frequency         string
		day, started, due time.Duration
	}{
		{"Daily", day, 0, day}, {"Daily", day, day - 1, day}, {"Daily", time.Minute, time.Second, time.Minute},
		{"Weekly", day, -1, 0}, {"Weekly", day, 0, 7 * day}, {"Weekly", day, 3 * day, 7 * day},
	} {
		s := schedule{}
		s.delivered(&s3.Inventory{ID: "a", Frequency: c.frequency}, sunday.Add(c.started), c.day)
		if got := s["a"].Due.Sub(sunday); got != c.due {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestFailuresDoNotStarveOthers(t *testing.T) {
	list, s, now := Configurations{{ID: "a", Enabled: true}, {ID: "b", Enabled: true}}, schedule{}, time.Unix(1e9, 0)
	for range 100 {
		s.failed(list[0], now, 24*time.Hour)
	}
	if due := s["a"].Due; due.Sub(now) != 128*time.Minute || s.next(list, due) != list[1] {
		t.Errorf("due after %v, next %v", due.Sub(now), s.next(list, due))
	}
}
