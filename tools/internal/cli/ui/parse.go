package ui

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"time"
)

var weeksAndDays = regexp.MustCompile(`^(?:(\d+(?:\.\d+)?)w)?(?:(\d+(?:\.\d+)?)d)?(.*)$`)

var digits = regexp.MustCompile(`\d+`)

// ErrTooLong is the cause if a duration has the right form, but does not fit a time.Duration.
var ErrTooLong = errors.New("want at most 106751d")

// ParseDuration reads a duration that is not negative: what time.ParseDuration reads, after an
// optional number of weeks and of days.
func ParseDuration(s string) (time.Duration, error) {
	invalid := fmt.Errorf("duration %.40q: want a number and a unit, for example 90s, 36h, 1d or 2w", s)
	m := weeksAndDays.FindStringSubmatch(s)
	if s == "" || m == nil {
		return 0, invalid
	}
	var sum time.Duration
	for i, factor := range []time.Duration{7 * 24, 24, 1} {
		text := m[i+1]
		if text == "" {
			continue
		}
		if factor > 1 {
			text += "h"
		}
		d, err := time.ParseDuration(text)
		if small, bad := time.ParseDuration(digits.ReplaceAllString(text, "1")); err != nil && (bad != nil || small < 0) || d < 0 {
			return 0, invalid
		}
		if err != nil || d > (math.MaxInt64-sum)/factor {
			return 0, fmt.Errorf("duration %.40q: %w", s, ErrTooLong)
		}
		sum += d * factor
	}
	return sum, nil
}

// ExactDuration prints a setting so that ParseDuration reads it back, in days if that is exact.
func ExactDuration(d time.Duration) string {
	const day = 24 * time.Hour
	if d > 0 && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return d.String()
}
