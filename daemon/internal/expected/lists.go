package expected

import (
	"encoding/binary"
	"errors"
	"iter"

	"ashlar"
	"ashlar/internal/extsort"
)

// blockBytes is the memory of one list while it is filled, and about the size of its blocks.
const blockBytes = 32 * ashlar.KiB

// Lists are sequences of entries that are filled side by side, and share a temporary file. One goroutine fills them.
// Then any number may read them.
type Lists struct {
	file  spool
	lists []list
}

type list struct {
	stored []span
	last   []byte // the block that is not full
}

type span struct {
	offset int64
	bytes  int
}

// NewLists returns n empty lists. Dir and space are those of New.
func NewLists(n int, dir string, space func() error) *Lists {
	return &Lists{file: newSpool(extsort.Temp{Dir: dir, Space: space}, 8*blockBytes), lists: make([]list, n)}
}

// Add appends a copy of an entry to a list.
func (l *Lists) Add(nth int, entry []byte) error {
	to := &l.lists[nth]
	to.last = append(binary.AppendUvarint(to.last, uint64(len(entry))), entry...)
	if len(to.last) < blockBytes {
		return nil
	}
	to.stored = append(to.stored, span{l.file.size(), len(to.last)})
	err := l.file.append(to.last)
	to.last = to.last[:0]
	return err
}

// Block returns a part of a list for Entries, and whether another follows. The first has the number 0.
func (l *Lists) Block(nth, number int) (block []byte, more bool, err error) {
	if nth < 0 || nth >= len(l.lists) || number < 0 || number > len(l.lists[nth].stored) {
		return nil, false, errors.New("no such block")
	}
	from := &l.lists[nth]
	if number == len(from.stored) {
		return from.last, false, nil
	}
	block = make([]byte, from.stored[number].bytes)
	_, err = l.file.ReadAt(block, from.stored[number].offset)
	return block, true, err
}

// Entries yields those of a block. It ends after an error.
func Entries(block []byte) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for rest := block; len(rest) > 0; {
			size, n := binary.Uvarint(rest)
			if n <= 0 || size > uint64(len(rest)-n) {
				yield(nil, errors.New("a block of entries is truncated"))
				return
			}
			if !yield(rest[n:][:size], nil) {
				return
			}
			rest = rest[n:][size:]
		}
	}
}

// Close frees the memory and the file. Nobody may use the lists meanwhile.
func (l *Lists) Close() {
	l.file.close()
	l.lists = nil
}
