package journalread

import (
	"bufio"
	"bytes"
	"io"
	"os"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
	"ashlar/internal/extsort"
)

// runBytes of changes are sorted in memory.
const runBytes = 16 * ashlar.MiB

// Sorter turns changes that may not fit in memory into rows: the last change of each key counts.
type Sorter struct {
	// The value of a deletion is empty. That of any other change has one more byte at its end.
	changes *extsort.Sorter
}

// NewSorter returns one that uses the TempDir of opt, and creates it if that is needed.
func NewSorter(opt Options) Sorter {
	temp := extsort.Temp{Dir: opt.TempDir}
	if temp.Dir != "" {
		temp.Space = func() error { return os.MkdirAll(opt.TempDir, 0o700) }
	}
	return Sorter{extsort.NewSorter(temp, runBytes)}
}

// Add replaces an earlier row with that key, and a nil value deletes that.
func (s Sorter) Add(key, value []byte) error {
	if value != nil {
		value = append(value[:len(value):len(value)], 0)
	}
	return s.changes.Add(key, value)
}

// Each calls fn for the rows in the order of their keys, until that fails. Fn may keep them.
func (s Sorter) Each(fn func(meta.Row) error) error { return s.merge(bytes.NewReader(nil), fn) }

// Close frees the memory and the temporary file.
func (s Sorter) Close() { s.changes.Close() }

// merge lays the changes over the sorted rows of base.
func (s Sorter) merge(base io.Reader, fn func(meta.Row) error) error {
	rows, changes := bufio.NewReaderSize(base, 32*ashlar.KiB), s.changes.Sorted()
	var old, row meta.Row
	var rowsErr error
	old.Key, old.Value, rowsErr = journal.ReadRow(rows)
	key, value, changesErr := changes.Next()
	for {
		var next meta.Row
		switch {
		case rowsErr != nil && rowsErr != io.EOF:
			return rowsErr
		case changesErr != nil && changesErr != io.EOF:
			return changesErr
		case rowsErr == nil && (changesErr != nil || bytes.Compare(old.Key, key) <= 0):
			next = old
			old.Key, old.Value, rowsErr = journal.ReadRow(rows)
		case changesErr == nil:
			next.Key = bytes.Clone(key)
			if len(value) > 0 {
				next.Value = bytes.Clone(value[:len(value)-1])
			}
			key, value, changesErr = changes.Next()
		case row.Value == nil:
			return nil
		default:
			return fn(row)
		}
		if row.Value != nil && !bytes.Equal(row.Key, next.Key) { // neither deleted nor replaced
			if err := fn(row); err != nil {
				return err
			}
		}
		row = next
	}
}
