package undelete

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"io"

	"ashlar/internal/extsort"
)

// sortBytes is about what a sorter holds in memory.
const sortBytes = 8 << 20

// sorter returns records by key, and those of one key in the order in which they were added.
type sorter[T interface{ sortKey() string }] struct {
	records *extsort.Sorter
	encoder *gob.Encoder
	encoded bytes.Buffer
	// first is the first record with gob's description of the types. A decoder that has read it can read
	// the others in any order, provided that T has no field of an interface type.
	first []byte
}

func newSorter[T interface{ sortKey() string }](memoryBytes int) *sorter[T] {
	s := &sorter[T]{records: extsort.NewSorter(extsort.Temp{}, memoryBytes)}
	s.encoder = gob.NewEncoder(&s.encoded)
	return s
}

func (s *sorter[T]) add(record T) error {
	if s.first == nil {
		if err := s.encoder.Encode(record); err != nil {
			return err
		}
		s.first = bytes.Clone(s.encoded.Bytes())
	}
	s.encoded.Reset()
	if err := s.encoder.Encode(record); err != nil {
		return err
	}
	if err := s.records.Add([]byte(record.sortKey()), s.encoded.Bytes()); err != nil {
		return fmt.Errorf("write a temporary file: %w: set TMPDIR to a directory with free space", err)
	}
	return nil
}

func (s *sorter[T]) each(fn func(T) error) error {
	if s.first == nil {
		return nil
	}
	in := bytes.NewReader(s.first)
	decoder := gob.NewDecoder(in)
	if err := decoder.Decode(new(T)); err != nil {
		return err
	}
	sorted := s.records.Sorted()
	for {
		_, value, err := sorted.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		var record T
		in.Reset(value)
		if err := decoder.Decode(&record); err != nil {
			return fmt.Errorf("read a temporary file: %w", err)
		}
		if err := fn(record); err != nil {
			return err
		}
	}
}

func (s *sorter[T]) close() { s.records.Close() }
