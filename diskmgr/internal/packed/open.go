package packed

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/ncw/directio"
)

// ErrOtherFormat is the error of Open for a file without a valid header.
var ErrOtherFormat = errors.New("not a packed file")

// CutOff is the error for a disk file that has lost its end.
type CutOff struct{ Bytes, WantBytes int64 }

func (c CutOff) Error() string {
	return fmt.Sprintf("the file is an incomplete copy, with %d of %d bytes: copy or restore it again. "+
		"If there is no better copy, see \"An incomplete copy\" in docs/tasks/backup.md", c.Bytes, c.WantBytes)
}

// openTries lets a reader open a file whose owner is shortening it, and outlasts a read that returns wrong bytes.
const openTries = 3

// Open reads the tables, and writes nothing. The first change repairs what a crash or a copy has left.
func Open(b Backing) (f *File, err error) {
	sizes := readHeaders(b)
	size := max(sizes[0], sizes[1])
	if size <= 0 {
		return nil, ErrOtherFormat
	}
	for range openTries {
		f = &File{backing: b, bytes: size, slots: map[int64]*[pageSlots]uint32{}, dirty: map[int]bool{}, spare: map[int]int{}}
		f.badHeader = sizes[0] != sizes[1]
		f.unsettled.Store(true)
		if err = f.load(); err == nil && !slices.Contains(f.chunks, unknown) {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (f *File) load() error {
	length, err := f.backing.Length()
	if err != nil {
		return err
	}
	if length < ChunkBytes {
		return CutOff{length, ChunkBytes}
	}
	both, err := f.readCopies(lengthAt, blockBytes)
	if err != nil {
		return err
	}
	one, other := slotCount(both[0]), slotCount(both[1])
	count := cmp.Or(max(one, other), int((length+ChunkBytes-1)/ChunkBytes))
	if length < offsetOf(count) { // a copy may have read the second length after a growth
		count = cmp.Or(one, count)
	}
	if length < offsetOf(count) {
		return CutOff{length, offsetOf(count)}
	}
	f.chunks, f.resized = make([]uint32, count), true
	for first := 0; first < count; first += groupSlots {
		if err := f.loadGroup(first); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) loadGroup(first int) error {
	pages := min(groupSlots, len(f.chunks)-first+pageSlots-1) / pageSlots
	both, err := f.readCopies(entryOffset(first), pages*blockBytes)
	if err != nil {
		return err
	}
	for slot := first + 1; slot < min(first+groupSlots, len(f.chunks)); slot++ {
		at := (slot - first) * entryBytes
		one, oneValid := entry(both[0][at:], slot)
		other, otherValid := entry(both[1][at:], slot)
		value := cmp.Or(one, other)
		if !oneValid && !otherValid {
			value = unknown
		}
		if oneValid && (!otherValid || other != value) {
			f.spare[slot/pageSlots] = 1
		}
		if value == 0 || value != unknown && f.slotOf(int64(value-1)) != 0 {
			f.released = append(f.released, slot)
			continue
		}
		f.chunks[slot] = value
		f.used++
		f.publish(int64(value-1), slot)
	}
	for i := range pages {
		page := first/pageSlots + i
		want := encodePage(page, f.chunks)
		if !bytes.HasPrefix(both[0][i*blockBytes:], want) || !bytes.HasPrefix(both[1][i*blockBytes:], want) {
			f.dirty[page] = true
		}
	}
	return nil
}

// readCopies returns zeros for an unreadable block, unless its copy is unreadable too.
func (f *File) readCopies(off int64, length int) (both [2][]byte, err error) {
	var unreadable []int
	for i, at := range copies {
		both[i] = directio.AlignedBlock(length)
		if _, err := f.backing.ReadAt(both[i], off+at); err == nil {
			continue
		}
		for from := 0; from < length; from += blockBytes {
			block := both[i][from:][:blockBytes]
			_, err := f.backing.ReadAt(block, off+at+int64(from))
			if err == nil {
				continue
			}
			if slices.Contains(unreadable, from) {
				return both, err
			}
			unreadable = append(unreadable, from)
			clear(block)
		}
	}
	return both, nil
}
