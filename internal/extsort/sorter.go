// Package extsort sorts more records than fit in memory.
//
// What does not fit is written to a temporary file as sorted runs, which are merged while they are read. The
// file is unlinked when it is created, so a crash leaves nothing behind. The data check, rebuilds, moves,
// recovery and restores use it.
package extsort

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

const (
	// offsetBytes is the memory of a record's entry in Sorter.offsets.
	offsetBytes = 4
	// shortOverhead is the memory besides key and value of a record in which both are shorter than 128 bytes.
	shortOverhead = 2 + offsetBytes
	// writeBytes of a run are appended to the file at once.
	writeBytes = 256 << 10
)

// Sorter sorts records by the bytes of their keys. Those with equal keys stay in the order in which they were
// added. It is first filled and then read, by one goroutine at a time.
type Sorter struct {
	memoryBytes int
	// held has the newest records. Each is the lengths of its key and value as varints, and then those two.
	held    []byte
	offsets []uint32 // of the records in held
	file    File
	runs    []run // oldest first
}

// run is a sorted part of the file.
type run struct {
	start, length int64
	sum           uint32
}

// NewSorter returns a sorter that holds up to memoryBytes and one record in memory. That must be less than 4 GiB.
func NewSorter(temp Temp, memoryBytes int) *Sorter {
	return &Sorter{memoryBytes: memoryBytes, file: File{Temp: temp}}
}

// Add adds a copy of a record. After an error it is not added, and the earlier records can still be read.
func (s *Sorter) Add(key, value []byte) error {
	if len(s.held)+offsetBytes*len(s.offsets) >= s.memoryBytes {
		if err := s.spill(); err != nil {
			return err
		}
	}
	s.offsets = append(s.offsets, uint32(len(s.held)))
	s.held = appendRecord(s.held, key, value)
	return nil
}

func appendRecord(b, key, value []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(len(key))), uint64(len(value)))
	return append(append(b, key...), value...)
}

func (s *Sorter) heldAt(offset uint32) (key, value []byte) {
	b := s.held[offset:]
	keyBytes, n := binary.Uvarint(b)
	valueBytes, m := binary.Uvarint(b[n:])
	b = b[n+m:]
	return b[:keyBytes], b[keyBytes:][:valueBytes]
}

func (s *Sorter) sortHeld() {
	slices.SortFunc(s.offsets, func(a, b uint32) int {
		keyA, _ := s.heldAt(a)
		keyB, _ := s.heldAt(b)
		return cmp.Or(bytes.Compare(keyA, keyB), cmp.Compare(a, b))
	})
}

// spill moves the held records to a new run.
func (s *Sorter) spill() error {
	s.sortHeld()
	r := run{start: s.file.size, length: int64(len(s.held))}
	var part []byte
	for i, offset := range s.offsets {
		key, value := s.heldAt(offset)
		part = appendRecord(part, key, value)
		if len(part) < writeBytes && i < len(s.offsets)-1 {
			continue
		}
		if err := s.file.Append(part); err != nil {
			s.file.size = r.start // the next attempt overwrites the incomplete run
			return err
		}
		r.sum, part = crc32.Update(r.sum, crc32.IEEETable, part), part[:0]
	}
	s.runs, s.held, s.offsets = append(s.runs, r), s.held[:0], s.offsets[:0]
	return nil
}

// Close frees the memory and the file.
func (s *Sorter) Close() {
	s.file.Close()
	s.held, s.offsets, s.runs = nil, nil, nil
}
