package keyring

// The roster and the sample can miss a key that few rows need. A gateway learns that it lacks such
// a key when a request reads one of those rows. It reports that, but stays ready: the cause may be
// one damaged row, which must not stop every gateway that reads it.
//
// If its file has no key of that name, the name goes into Roster.Sought, so that the report outlasts
// a restart. A scan adds such names too, and removes those that no row has. If the file has a key of
// that name, nothing tells another key from a damaged row, so only the process remembers the row. The same
// holds for Vault's keys.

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
	// absent says that the key belongs in the file, which had none of its name then.
	absent bool
}

// noteUnopened remembers the last such row for each name of a key.
func (l *Live) noteUnopened(roster *Roster, file *Ring, s store.SealedKey) {
	s.Sealed, s.AAD = slices.Clone(s.Sealed), slices.Clone(s.AAD)
	k := roster.NeededBy(s)
	absent := k.Kind != kindVault && !slices.ContainsFunc(file.keys, k.sameName)
	if _, known := l.unopened.Swap(k, unopenedRow{s, time.Now(), absent}); !known {
		l.hurry()
	}
}

// Seek makes the gateways that have no key of this kind and name report it.
func (r *Roster) Seek(k Key) {
	if !slices.ContainsFunc(r.Sought, k.sameName) {
		r.Sought = append(r.Sought, Key{Kind: k.Kind, Name: k.Name})
	}
}

// seekUnopened adds to the roster the absent keys of recent rows, and returns them. The caller forgets those
// rows once the roster is stored, so that their names do not return after a scan has removed them.
func (l *Live) seekUnopened(roster *Roster) (sought []Key) {
	for name, value := range l.unopened.Range {
		k, row := name.(Key), value.(unopenedRow)
		if row.absent && time.Since(row.read) < unopenedFor {
			roster.Seek(k)
			sought = append(sought, k)
		}
	}
	return sought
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
