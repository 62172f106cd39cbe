package keyring

// The roster and the sample can miss a key that few rows need. A gateway learns that it lacks such
// a key when a request reads one of those rows. It reports that, but stays ready: the cause may be
// one damaged row, which must not stop every gateway that reads it.
//
// If its file has no key of that name, the name goes into Roster.Sought, so that the report outlasts
// a restart. A scan adds such names too, and removes those that no row has. If the file has a key of
// that name, nothing tells another key from a damaged row, so only the process remembers the row.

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

// Seek makes the gateways that have no key of this kind and name report it.
func (r *Roster) Seek(k Key) {
	if !slices.ContainsFunc(r.Sought, k.sameName) {
		r.Sought = append(r.Sought, Key{Kind: k.Kind, Name: k.Name})
	}
}

// seekUnopened adds to the roster the names that those rows need and a file lacks.
func (l *Live) seekUnopened(roster *Roster, file *Ring) {
	for name := range l.unopened.Range {
		if k := name.(Key); !slices.ContainsFunc(file.keys, k.sameName) {
			roster.Seek(k)
		}
	}
}

// forgetSought forgets the rows whose names are stored, so that they do not return after a scan has removed them.
func (l *Live) forgetSought(stored *Roster, file *Ring) {
	for _, k := range stored.soughtBy(file) {
		l.unopened.Delete(k)
	}
}

// soughtBy returns the sought names under which a file has no key.
func (r *Roster) soughtBy(file *Ring) []Key {
	return slices.DeleteFunc(slices.Clone(r.Sought), func(k Key) bool { return slices.ContainsFunc(file.keys, k.sameName) })
}

// unopenedProblem names the sought keys and those that the rows need, unless a file has them or they were abandoned.
func (l *Live) unopenedProblem(file *Ring, roster *Roster) string {
	missing := roster.soughtBy(file)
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
	return "some data cannot be read, because " + found.why + ", unless the row is damaged; " + addKeys
}
