package extsort

import "encoding/binary"

// ListMemoryLen is the number of values that a List holds without a file.
const ListMemoryLen = 1 << 14

// List is a Sorter of structs. T has only exported fields of fixed size, and is sorted by them in their order.
// Negative numbers come after the others.
type List[T any] struct {
	sorter *Sorter
	reader *Reader // nil until the first Next
	record []byte
}

// NewList returns an empty list.
func NewList[T any](temp Temp) *List[T] {
	size := binary.Size(new(T))
	return &List[T]{sorter: NewSorter(temp, ListMemoryLen*(size+shortOverhead)), record: make([]byte, size)}
}

// Add adds a value. After an error, the earlier values can still be read.
func (l *List[T]) Add(value T) error {
	if _, err := binary.Encode(l.record, binary.BigEndian, &value); err != nil {
		return err
	}
	return l.sorter.Add(l.record, nil)
}

// Next removes the lowest value. It returns io.EOF after the last.
func (l *List[T]) Next() (value T, err error) {
	if l.reader == nil {
		l.reader = l.sorter.Sorted()
	}
	record, _, err := l.reader.Next()
	if err != nil {
		return value, err
	}
	_, err = binary.Decode(record, binary.BigEndian, &value)
	return value, err
}

// Close frees the memory and the file.
func (l *List[T]) Close() {
	l.sorter.Close()
	l.reader = nil
}
