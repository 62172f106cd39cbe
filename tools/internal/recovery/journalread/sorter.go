package journalread

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/journal"
)

const (
	// runBytes of changes are sorted in memory. Merging takes bufferBytes for each such run.
	runBytes    = 16 * ashlar.MiB
	bufferBytes = 32 * ashlar.KiB
	// changeBytes is the memory of a change besides its key and value.
	changeBytes = 64
)

// change sets a row, or with a nil value deletes it. Of two changes of a key, the higher order counts.
type change struct {
	key, value []byte
	order      int
}

func compareChanges(a, b change) int {
	return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(b.order, a.order))
}

// sorter is an external merge sort: each change is written and read at most once.
type sorter struct {
	fs       vfs.FS
	dir      string // created for the first run
	runBytes int

	changes []change
	bytes   int
	file    vfs.File
	size    int64
	runs    []io.Reader // oldest first
}

func newSorter(opt Options) *sorter {
	s := &sorter{fs: cmp.Or(opt.FS, vfs.Default), runBytes: runBytes}
	s.dir = s.fs.PathJoin(cmp.Or(opt.TempDir, os.TempDir()), "journal-"+ashlar.NewID().String())
	return s
}

// Sorter sorts rows that may not fit in memory, for a caller that derives them from a journal.
type Sorter struct{ s *sorter }

// NewSorter returns one that uses the TempDir and FS of opt.
func NewSorter(opt Options) Sorter { return Sorter{newSorter(opt)} }

// Add keeps key and value. It replaces an earlier row with that key, and a nil value deletes that.
func (s Sorter) Add(key, value []byte) error { return s.s.add(key, value) }

// Each calls fn for the rows in the order of their keys, until that fails. It can be called only once.
func (s Sorter) Each(fn func(meta.Row) error) error { return s.s.merge(bytes.NewReader(nil), fn) }

// Close removes the temporary file.
func (s Sorter) Close() error { return s.s.close() }

// add keeps key and value.
func (s *sorter) add(key, value []byte) error {
	s.changes = append(s.changes, change{key, value, len(s.changes)})
	s.bytes += changeBytes + len(key) + len(value)
	if s.bytes < s.runBytes {
		return nil
	}
	return s.spill()
}

func (s *sorter) sorted() []change {
	slices.SortFunc(s.changes, compareChanges)
	return slices.CompactFunc(s.changes, func(a, b change) bool { return bytes.Equal(a.key, b.key) })
}

func (s *sorter) spill() error {
	if s.file == nil {
		if err := s.fs.MkdirAll(s.dir, 0o700); err != nil { // the rows are as sensitive as a backup
			return err
		}
		file, err := s.fs.Create(s.fs.PathJoin(s.dir, "runs"), vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		s.file = file
	}
	sum := crc32.NewIEEE()
	w, start := bufio.NewWriterSize(io.MultiWriter(sum, s.file), 8*bufferBytes), s.size
	for _, c := range s.sorted() {
		n, _ := w.Write(journal.AppendRow(w.AvailableBuffer(), c.key, c.value)) // Flush returns the error
		s.size += int64(n)
	}
	clear(s.changes)
	err := w.Flush()
	run := &runReader{r: io.NewSectionReader(s.file, start, s.size-start), dir: s.dir, want: sum.Sum32()}
	s.runs = append(s.runs, run)
	s.changes = s.changes[:0]
	s.bytes = 0
	return err
}

// runReader fails at the end of a run that differs from what was written.
type runReader struct {
	r         io.Reader
	dir       string
	sum, want uint32
}

func (r *runReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	r.sum = crc32.Update(r.sum, crc32.IEEETable, p[:n])
	if err == io.EOF && r.sum != r.want {
		err = fmt.Errorf("the temporary file in %s is damaged: check its disk, and run the command again", r.dir)
	}
	return n, err
}

func (s *sorter) close() error {
	if s.file == nil {
		return nil
	}
	return errors.Join(s.file.Close(), s.fs.RemoveAll(s.dir))
}

// merge lays the changes over the sorted rows of base.
func (s *sorter) merge(base io.Reader, fn func(meta.Row) error) error {
	// The heap has the lowest key on top, and of equal keys the newest change. Each cursor starts with an
	// empty key and no value, so the loop below first advances them all to their first rows.
	var all cursors
	for i, run := range append([]io.Reader{base}, s.runs...) {
		rows := bufio.NewReaderSize(run, bufferBytes)
		heap.Push(&all, &cursor{change{order: i}, func() ([]byte, []byte, error) { return journal.ReadRow(rows) }})
	}
	newest := s.sorted()
	heap.Push(&all, &cursor{change{order: len(s.runs) + 1}, func() (key, value []byte, err error) {
		if len(newest) == 0 {
			return nil, nil, io.EOF
		}
		key, value, newest = newest[0].key, newest[0].value, newest[1:]
		return key, value, nil
	}})
	for last := []byte(nil); len(all) > 0; {
		c := all[0]
		if c.value != nil && !bytes.Equal(c.key, last) { // neither deleted nor replaced by a newer change
			if err := fn(meta.Row{Key: c.key, Value: c.value}); err != nil {
				return err
			}
		}
		last = c.key
		var err error
		c.key, c.value, err = c.next()
		switch err {
		case nil:
			heap.Fix(&all, 0)
		case io.EOF:
			heap.Pop(&all)
		default:
			return err
		}
	}
	return nil
}

// cursor is the position in a sorted run.
type cursor struct {
	change
	next func() (key, value []byte, err error)
}

type cursors []*cursor

func (c cursors) Len() int           { return len(c) }
func (c cursors) Less(i, k int) bool { return compareChanges(c[i].change, c[k].change) < 0 }
func (c cursors) Swap(i, k int)      { c[i], c[k] = c[k], c[i] }
func (c *cursors) Push(x any)        { *c = append(*c, x.(*cursor)) }

func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}
