package undelete

import (
	"bufio"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const (
	// sortBytes is about what a sorter holds in memory.
	sortBytes = 8 << 20
	// runsAtOnce is how many files of one level are merged into one of the next.
	runsAtOnce = 32
)

type sortable interface {
	sortKey() string
	// bytes estimates the memory that it holds.
	bytes() int
}

// sorter returns records by key, and those of one key in the order in which they were added.
// What exceeds its memory goes to temporary files without a name, so a killed process leaves none.
type sorter[T sortable] struct {
	bytesMax int
	held     []T
	bytes    int
	runs     []sortedRun // the oldest first
}

// sortedRun is a file of sorted records. Its level says how often they have been merged.
type sortedRun struct {
	file  *os.File
	level int
}

func (s *sorter[T]) add(record T) error {
	s.held, s.bytes = append(s.held, record), s.bytes+record.bytes()
	if s.bytes < s.bytesMax {
		return nil
	}
	from, level := len(s.runs), 0
	for from >= runsAtOnce && s.runs[from-runsAtOnce].level == level {
		from, level = from-runsAtOnce, level+1
	}
	file, err := s.write(s.runs[from:])
	if err != nil {
		return fmt.Errorf("write a temporary file: %w: set TMPDIR to a directory with free space", err)
	}
	closeRuns(s.runs[from:])
	s.runs, s.held, s.bytes = append(s.runs[:from], sortedRun{file, level}), nil, 0
	return nil
}

// write merges some runs and what is held into a new file.
func (s *sorter[T]) write(runs []sortedRun) (*os.File, error) {
	file, err := os.CreateTemp("", "ashlar-undelete-")
	if err != nil {
		return nil, err
	}
	out := bufio.NewWriter(file)
	encoder := gob.NewEncoder(out)
	if err = os.Remove(file.Name()); err == nil {
		err = s.merge(runs, func(record T) error { return encoder.Encode(record) })
	}
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

func (s *sorter[T]) each(fn func(T) error) error { return s.merge(s.runs, fn) }

func (s *sorter[T]) merge(runs []sortedRun, fn func(T) error) error {
	slices.SortStableFunc(s.held, func(a, b T) int { return strings.Compare(a.sortKey(), b.sortKey()) })
	type source struct {
		head T
		next func() (T, error)
	}
	var sources []source
	for _, r := range runs {
		if _, err := r.file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		decoder := gob.NewDecoder(r.file)
		sources = append(sources, source{next: func() (record T, err error) {
			err = decoder.Decode(&record)
			return record, err
		}})
	}
	held := s.held
	sources = append(sources, source{next: func() (record T, err error) {
		if len(held) == 0 {
			return record, io.EOF
		}
		record, held = held[0], held[1:]
		return record, nil
	}})
	advance := func(i int) (err error) {
		if sources[i].head, err = sources[i].next(); err == io.EOF {
			sources = slices.Delete(sources, i, i+1)
		} else if err != nil {
			return fmt.Errorf("read a temporary file: %w", err)
		}
		return nil
	}
	for i := len(sources) - 1; i >= 0; i-- {
		if err := advance(i); err != nil {
			return err
		}
	}
	for len(sources) > 0 {
		least := 0
		for i := range sources {
			if sources[i].head.sortKey() < sources[least].head.sortKey() {
				least = i
			}
		}
		if err := fn(sources[least].head); err != nil {
			return err
		}
		if err := advance(least); err != nil {
			return err
		}
	}
	return nil
}

func (s *sorter[T]) close() {
	closeRuns(s.runs)
	s.runs, s.held = nil, nil
}

func closeRuns(runs []sortedRun) {
	for _, r := range runs {
		r.file.Close()
	}
}
