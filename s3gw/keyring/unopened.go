package keyring

// The roster and the sample can miss a key that few rows need. A gateway learns that it lacks such
// a key when a request reads one of those rows. It reports that, but stays ready: the cause may be
// one damaged row, which must not stop every gateway that reads it.

import (
	"context"
	"errors"
	"slices"
	"time"

	"ashlar/s3gw/store"
)

// unopenedFor is how long a row is reported after its last read. It may have been deleted since.
const unopenedFor = 24 * time.Hour

// unopenedRow is a sealed key that the file did not open, although it has all keys of the roster.
type unopenedRow struct {
	store.SealedKey
	read time.Time
}

// noteUnopened remembers the last such row for each name of a key.
func (l *Live) noteUnopened(roster *Roster, s store.SealedKey) {
	s.Sealed, s.AAD = slices.Clone(s.Sealed), slices.Clone(s.AAD)
	if _, known := l.unopened.Swap(roster.NeededBy(s), unopenedRow{s, time.Now()}); !known {
		l.hurry()
	}
}

// unopenedProblem names the keys that those rows need, unless a file has them or they were abandoned.
func (l *Live) unopenedProblem(file *Ring, roster *Roster) string {
	var missing []Key
	for name, value := range l.unopened.Range {
		k, row := name.(Key), value.(unopenedRow)
		_, err := file.Open(context.Background(), row.Mode, row.KeyID, row.Sealed, row.AAD)
		if err != nil && !roster.abandoned(k) && time.Since(row.read) < unopenedFor {
			missing = append(missing, k)
		}
	}
	slices.SortFunc(missing, compareNames)
	var found *mismatchError
	if !errors.As(l.mismatch(file, missing), &found) {
		return ""
	}
	return "a read has failed, because " + found.why + ", unless the row is damaged; " + addKeys
}
