// Package extsort sorts more records than fit in memory.
//
// What does not fit is written to a temporary file as sorted runs, which are merged while they are read. The
// file is unlinked when it is created, so a crash leaves nothing behind. All records of a sorter have one length.
// The data check sorts stripes with it, and rebuilds and moves sort their pieces.
package extsort

import (
	"bufio"
	"bytes"
	"container/heap"
	"errors"
	"io"
	"os"
	"sort"
)

// Temp says where temporary files go.
type Temp struct {
	// Dir is the operating system's if it is empty.
	Dir string
	// Space, if set, is asked before a file grows, and prevents that with an error.
	Space func() error
}

// File is a temporary file that is created by its first write.
type File struct {
	Temp
	file *os.File
	size int64
}

// Size returns the number of bytes that were appended.
func (f *File) Size() int64 { return f.size }

// Append adds all of b, or nothing.
func (f *File) Append(b []byte) error {
	if f.Space != nil {
		if err := f.Space(); err != nil {
			return err
		}
	}
	if f.file == nil {
		file, err := os.CreateTemp(f.Dir, "sorted-")
		if err != nil {
			return err
		}
		if err := os.Remove(file.Name()); err != nil {
			return errors.Join(err, file.Close())
		}
		f.file = file
	}
	if _, err := f.file.WriteAt(b, f.size); err != nil {
		return err
	}
	f.size += int64(len(b))
	return nil
}

// ReadAt implements io.ReaderAt.
func (f *File) ReadAt(b []byte, off int64) (int, error) { return f.file.ReadAt(b, off) }

// Close frees the file's space.
func (f *File) Close() {
	if f.file != nil {
		_ = f.file.Close() // it is unlinked: nothing is lost
	}
	f.file, f.size = nil, 0
}

// The limits of the buffer with which each run is read.
const readBytesMin, readBytesMax = 256, 32 << 10

// Sorter sorts records by their bytes. It is first filled and then read, by one goroutine at a time.
type Sorter struct {
	runBytes int
	last     run  // is never written
	stored   File // the other runs
	merging  bool
	open     cursors
}

// NewSorter returns a sorter that keeps up to runRecords records in memory.
func NewSorter(temp Temp, recordBytes, runRecords int) *Sorter {
	return &Sorter{runBytes: recordBytes * runRecords, last: run{spare: make([]byte, recordBytes)}, stored: File{Temp: temp}}
}

// Add adds a copy of a record. After an error, the earlier records can still be read.
func (s *Sorter) Add(record []byte) error {
	if len(s.last.bytes) == s.runBytes {
		sort.Sort(&s.last)
		if err := s.stored.Append(s.last.bytes); err != nil {
			return err
		}
		s.last.bytes = s.last.bytes[:0]
	}
	s.last.bytes = append(s.last.bytes, record...)
	return nil
}

// Next fills record with the lowest one that is left. It returns io.EOF after the last.
func (s *Sorter) Next(record []byte) error {
	if !s.merging {
		s.merging = true
		if err := s.openRuns(); err != nil {
			return err
		}
	}
	if len(s.open) == 0 {
		return io.EOF
	}
	c := s.open[0]
	copy(record, c.next)
	switch _, err := io.ReadFull(c.rest, c.next); err {
	case nil:
		heap.Fix(&s.open, 0)
	case io.EOF:
		heap.Pop(&s.open)
	default:
		return err
	}
	return nil
}

func (s *Sorter) openRuns() error {
	if len(s.last.bytes) == 0 {
		return nil
	}
	sort.Sort(&s.last)
	runs := []io.Reader{bytes.NewReader(s.last.bytes)}
	length := int64(s.runBytes)
	count := s.stored.Size() / length
	for n := range count {
		buffered := min(max(length/count, readBytesMin), readBytesMax) // together about one run
		runs = append(runs, bufio.NewReaderSize(io.NewSectionReader(&s.stored, n*length, length), int(buffered)))
	}
	for _, rest := range runs {
		c := &cursor{next: make([]byte, len(s.last.spare)), rest: rest}
		if _, err := io.ReadFull(rest, c.next); err != nil {
			return err
		}
		heap.Push(&s.open, c)
	}
	return nil
}

// Close frees the memory and the file.
func (s *Sorter) Close() {
	s.stored.Close()
	s.last.bytes, s.open = nil, nil
}

// run is records side by side in memory.
type run struct {
	bytes []byte
	spare []byte // as long as a record
}

func (r *run) at(i int) []byte    { return r.bytes[i*len(r.spare):][:len(r.spare)] }
func (r *run) Len() int           { return len(r.bytes) / len(r.spare) }
func (r *run) Less(i, j int) bool { return bytes.Compare(r.at(i), r.at(j)) < 0 }
func (r *run) Swap(i, j int) {
	copy(r.spare, r.at(i))
	copy(r.at(i), r.at(j))
	copy(r.at(j), r.spare)
}

// cursor is the next record of a run.
type cursor struct {
	next []byte
	rest io.Reader
}

type cursors []*cursor

func (c cursors) Len() int           { return len(c) }
func (c cursors) Less(i, j int) bool { return bytes.Compare(c[i].next, c[j].next) < 0 }
func (c cursors) Swap(i, j int)      { c[i], c[j] = c[j], c[i] }
func (c *cursors) Push(x any)        { *c = append(*c, x.(*cursor)) }
func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}
