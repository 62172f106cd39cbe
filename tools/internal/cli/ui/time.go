package ui

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

// ParseTime reads an age such as "2h" or "2h ago", or a date, a time of day or both. The date may be
// "today" or "yesterday". Without UTC or an offset, the time is in the zone of now. It is ambiguous
// if a change of that zone's clocks has skipped or repeated it.
func ParseTime(text string, now time.Time) (at time.Time, ambiguous bool, err error) {
	text = strings.Join(strings.Fields(text), " ")
	if ago, err := ParseDuration(strings.TrimSuffix(text, " ago")); err == nil {
		return now.Add(-ago), false, nil
	}
	if at, err := time.Parse(http.TimeFormat, text); err == nil {
		return at, false, nil
	}
	text, zone := strings.ToUpper(text), now.Location()
	for _, name := range []string{"UTC", "GMT", "Z"} {
		if rest, ok := strings.CutSuffix(text, name); ok {
			text, zone = strings.TrimSpace(rest), time.UTC
		}
	}
	today := now.In(zone)
	if rest, ok := strings.CutPrefix(text, "YESTERDAY"); ok {
		text = today.AddDate(0, 0, -1).Format(time.DateOnly) + rest
	} else if rest, ok := strings.CutPrefix(text, "TODAY"); ok {
		text = today.Format(time.DateOnly) + rest
	} else if colon := strings.IndexByte(text, ':'); colon == 1 || colon == 2 {
		text = today.Format(time.DateOnly) + " " + text
	}
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if wall, err := time.Parse(layout, text); err == nil {
			at, err = time.ParseInLocation(layout, text, zone)
			return at, !showsOnce(at, wall), err
		}
		for _, offset := range []string{"-07:00", "-0700", "-07", " -07:00", " -0700", " -07"} {
			if at, err := time.Parse(layout+offset, text); err == nil && layout != time.DateOnly {
				return at, false, nil
			}
		}
	}
	return time.Time{}, false, fmt.Errorf("want how long ago, such as 90m or 7d, or a time such as %q", now.Format("2006-01-02 15:04"))
}

// CheckZone rejects a local time for ParseTime if tz, the value of TZ, names no known zone. Go then uses UTC silently.
func CheckZone(text, tz string, now time.Time) error {
	if now.Location().String() != "UTC" || slices.Contains([]string{"", "UTC", "UTC0", "/etc/localtime"}, strings.TrimPrefix(tz, ":")) {
		return nil
	}
	here, _, _ := ParseTime(text, now)
	elsewhere, _, _ := ParseTime(text, now.In(time.FixedZone("", 1)))
	if here.Equal(elsewhere) {
		return nil
	}
	return fmt.Errorf("TZ is %q, which is no known time zone: set one such as Europe/Berlin, or add UTC or an offset to the time", tz)
}

// showsOnce reports whether the clocks of at's zone show wall, which is given in UTC, at exactly one instant.
func showsOnce(at, wall time.Time) bool {
	instants := map[int64]bool{}
	for _, near := range []time.Time{at.Add(-24 * time.Hour), at, at.Add(24 * time.Hour)} {
		_, offset := near.Zone()
		candidate := wall.Add(-time.Duration(offset) * time.Second).In(at.Location())
		if _, its := candidate.Zone(); its == offset {
			instants[candidate.Unix()] = true
		}
	}
	return len(instants) == 1
}
