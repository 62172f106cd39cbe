package pki

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"ashlar"
)

// GraceDays is how long after its expiry a certificate can still be renewed. Only days on
// which the placement member ran count: a cluster may be off for any time, and yet the
// certificate on a server that was scrapped long ago stays useless.
const GraceDays = 30

// daysFile lists the last GraceDays dates on which the member ran, one in a line.
const daysFile = "days"

// readDays returns the dates until now, in ascending order. A line that cannot be read is
// ignored, which only shortens the grace.
func readDays(dir string, now time.Time) (days []time.Time, err error) {
	text, err := os.ReadFile(filepath.Join(dir, daysFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for word := range strings.FieldsSeq(string(text)) {
		if day, err := time.Parse(time.DateOnly, word); err == nil && !day.After(now) {
			days = append(days, day)
		}
	}
	slices.SortFunc(days, time.Time.Compare)
	return days, nil
}

// NoteRunning records that the member whose identity is in dir ran at a time.
func NoteRunning(dir string, at, now time.Time) error {
	days, err := readDays(dir, now)
	day := at.UTC().Truncate(24 * time.Hour)
	i, known := slices.BinarySearchFunc(days, day, time.Time.Compare)
	if err != nil || known {
		return err
	}
	days = slices.Insert(days, i, day)
	var text []byte
	for _, day := range days[max(0, len(days)-GraceDays):] {
		text = append(day.AppendFormat(text, time.DateOnly), '\n')
	}
	return ashlar.WriteFile(filepath.Join(dir, daysFile), text, 0o600)
}

// RenewableSince returns the earliest expiry of a certificate that the member whose identity
// is in dir still renews.
func RenewableSince(dir string, now time.Time) (time.Time, error) {
	days, err := readDays(dir, now)
	if len(days) == 0 {
		return now.AddDate(0, 0, -GraceDays), err
	}
	return days[0].AddDate(0, 0, len(days)-GraceDays), nil
}
