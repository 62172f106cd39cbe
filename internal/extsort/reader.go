package extsort

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
)

// The limits of the buffer with which each run is read.
const readBytesMin, readBytesMax = 256, 32 << 10

var errDamaged = errors.New("it is damaged")

// Reader merges the runs of a Sorter.
type Reader struct {
	open cursors
	// stale are the cursors to advance before the next record: at first all, and then the last record's.
	stale []*cursor
	err   error
}

// Sorted returns a reader that starts at the lowest record. It may be called again for another pass.
func (s *Sorter) Sorted() *Reader {
	s.sortHeld()
	r := &Reader{}
	for order, run := range s.runs {
		buffered := min(max(s.memoryBytes/len(s.runs), readBytesMin), readBytesMax) // together about one run
		r.stale = append(r.stale, &cursor{order: order, next: s.readRun(run, buffered)})
	}
	read := 0
	r.stale = append(r.stale, &cursor{order: len(s.runs), next: func() (key, value []byte, err error) {
		if read >= len(s.offsets) {
			return nil, nil, io.EOF
		}
		key, value = s.heldAt(s.offsets[read])
		read++
		return key, value, nil
	}})
	return r
}

// Next returns the next record, which is valid until the next call, or io.EOF after the last. Damage to the
// file is an error no later than at the end of its run. Every call after an error returns it again.
func (r *Reader) Next() (key, value []byte, err error) {
	for _, c := range r.stale {
		switch c.key, c.value, err = c.next(); err {
		case nil:
			heap.Push(&r.open, c)
		case io.EOF:
		default:
			r.err = err
		}
	}
	r.stale = r.stale[:0]
	if r.err != nil || len(r.open) == 0 {
		return nil, nil, cmp.Or(r.err, io.EOF)
	}
	c := heap.Pop(&r.open).(*cursor)
	r.stale = append(r.stale, c)
	return c.key, c.value, nil
}

// readRun returns a function that yields the records of a run, and then io.EOF if the run was intact.
func (s *Sorter) readRun(r run, buffered int) func() (key, value []byte, err error) {
	sum, section := crc32.NewIEEE(), io.NewSectionReader(&s.file, r.start, r.length)
	in := bufio.NewReaderSize(io.TeeReader(section, sum), buffered)
	var record []byte
	read := func() (key, value []byte, err error) {
		keyBytes, err := binary.ReadUvarint(in)
		if err != nil {
			return nil, nil, err
		}
		valueBytes, err := binary.ReadUvarint(in)
		if err != nil {
			return nil, nil, err
		}
		if max(keyBytes, valueBytes) > uint64(r.length) {
			return nil, nil, errDamaged
		}
		record = slices.Grow(record[:0], int(keyBytes+valueBytes))[:keyBytes+valueBytes]
		_, err = io.ReadFull(in, record)
		return record[:keyBytes], record[keyBytes:], err
	}
	return func() (key, value []byte, err error) {
		key, value, err = read()
		if err == io.ErrUnexpectedEOF || err == io.EOF && sum.Sum32() != r.sum {
			err = errDamaged
		}
		if err != nil && err != io.EOF {
			err = fmt.Errorf("read a temporary file in %s: %w: check its disk", cmp.Or(s.file.Dir, os.TempDir()), err)
		}
		return key, value, err
	}
}

// cursor is the next record of a run.
type cursor struct {
	key, value []byte
	order      int // older runs have lower numbers
	next       func() (key, value []byte, err error)
}

type cursors []*cursor

func (c cursors) Len() int { return len(c) }
func (c cursors) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(c[i].key, c[j].key), cmp.Compare(c[i].order, c[j].order)) < 0
}
func (c cursors) Swap(i, j int) { c[i], c[j] = c[j], c[i] }
func (c *cursors) Push(x any)   { *c = append(*c, x.(*cursor)) }
func (c *cursors) Pop() any {
	last := (*c)[len(*c)-1]
	*c = (*c)[:len(*c)-1]
	return last
}
