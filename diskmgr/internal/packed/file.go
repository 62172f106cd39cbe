package packed

import (
	"io"
	"iter"
	"sync"
	"sync/atomic"
)

// Backing is the file on the file system. Its offsets, lengths and buffers are aligned to 4096 bytes.
type Backing interface {
	io.ReaderAt
	io.WriterAt
	Flush() error
	// Punch makes a range read as zeros, and frees its space.
	Punch(off, length int64) error
	Truncate(length int64) error
	Length() (int64, error)
}

// File is a device in a packed file. A flush of the Backing makes its writes durable. Its methods may be
// called at the same time, with aligned ranges within the device, and return the Backing's errors.
type File struct {
	backing Backing
	bytes   int64

	// writing is shared by writes, and exclusive while chunks lose their slots. The locks are taken in this order.
	writing sync.RWMutex

	// table guards the following fields, and is held during the I/O that changes the tables.
	table     sync.Mutex
	chunks    []uint32     // the value of each slot's entry
	used      int          // slots with a chunk
	firstFree int          // no slot before it is free
	dirty     map[int]bool // pages that may differ in the file
	spare     map[int]int  // the copy of each page that may be overwritten, because the other is complete and durable
	released  []int        // free slots that may not read as zeros
	resized   bool         // the file may have another length
	badHeader bool
	failed    error // of a flush; the tables do not change afterwards

	lookup sync.RWMutex
	slots  map[int64]*[pageSlots]uint32 // by chunk; 0 if it has none

	// unwritten has the chunks that have got a slot since Open, and no write.
	unwritten sync.Map

	// unsettled says that settleLocked has work to do, which must precede any write.
	unsettled atomic.Bool
	// releases counts the slots that have lost their chunk. A read that overlaps one is repeated.
	releases atomic.Uint64
}

// Bytes is the size of the device.
func (f *File) Bytes() int64 { return f.bytes }

// Has reports whether the chunk at an offset of the device is stored.
func (f *File) Has(off int64) bool { return f.slotOf(off/ChunkBytes) != 0 }

func (f *File) slotOf(chunk int64) int {
	f.lookup.RLock()
	defer f.lookup.RUnlock()
	if page := f.slots[chunk/pageSlots]; page != nil {
		return int(page[chunk%pageSlots])
	}
	return 0
}

func (f *File) publish(chunk int64, slot int) {
	f.lookup.Lock()
	defer f.lookup.Unlock()
	if f.slots[chunk/pageSlots] == nil {
		f.slots[chunk/pageSlots] = new([pageSlots]uint32)
	}
	f.slots[chunk/pageSlots][chunk%pageSlots] = uint32(slot)
}

// extent is the part [from, to) of a range, which is contiguous in the file. At is 0 if it is not stored.
type extent struct{ from, to, at int64 }

func (f *File) extents(off, length int64) iter.Seq[extent] {
	return func(yield func(extent) bool) {
		for from := int64(0); from < length; {
			chunk, within := (off+from)/ChunkBytes, (off+from)%ChunkBytes
			e := extent{from: from, to: min(length, from+ChunkBytes-within)}
			if slot := f.slotOf(chunk); slot != 0 {
				e.at = offsetOf(slot) + within
				for n := 1; e.to < length && f.slotOf(chunk+int64(n)) == slot+n; n++ {
					e.to = min(length, e.to+ChunkBytes)
				}
			}
			if !yield(e) {
				return
			}
			from = e.to
		}
	}
}

// readTries is how often a read is repeated before it waits for the moves.
const readTries = 2

// ReadAt fills p.
func (f *File) ReadAt(p []byte, off int64) (int, error) {
	for range readTries {
		before := f.releases.Load()
		n, err := f.readOnce(p, off)
		if f.releases.Load() == before {
			return n, err
		}
	}
	f.writing.RLock()
	defer f.writing.RUnlock()
	return f.readOnce(p, off)
}

func (f *File) readOnce(p []byte, off int64) (int, error) {
	for e := range f.extents(off, int64(len(p))) {
		if e.at == 0 {
			clear(p[e.from:e.to])
		} else if n, err := f.backing.ReadAt(p[e.from:e.to], e.at); err != nil {
			return int(e.from) + n, err
		}
	}
	return len(p), nil
}

// WriteAt writes p. It may be repeated after an error.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	f.writing.RLock()
	defer f.writing.RUnlock()
	if len(p) == 0 {
		return 0, nil
	}
	first, end := off/ChunkBytes, (off+int64(len(p))-1)/ChunkBytes+1
	if err := f.provide(first, end); err != nil {
		return 0, err
	}
	for chunk := first; chunk < end; chunk++ {
		f.unwritten.Delete(chunk)
	}
	for e := range f.extents(off, int64(len(p))) {
		if n, err := f.backing.WriteAt(p[e.from:e.to], e.at); err != nil {
			return int(e.from) + n, err
		}
	}
	return len(p), nil
}

// Discard frees the space of a range, and the slots of the chunks that lie entirely in it.
func (f *File) Discard(off, length int64) error {
	if err := f.punch(off, length); err != nil { // first, because the tables may need space
		return err
	}
	f.writing.Lock() // no write may be on its way to a slot that another chunk gets
	defer f.writing.Unlock()
	f.table.Lock()
	defer f.table.Unlock()
	for chunk := (off + ChunkBytes - 1) / ChunkBytes; chunk < (off+length)/ChunkBytes; chunk++ {
		f.dropLocked(chunk)
	}
	return f.settleLocked()
}

// Trim frees the slots that writers have got in advance, and reports whether there were any. The next change of the
// file stores that.
func (f *File) Trim() bool {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.table.Lock()
	defer f.table.Unlock()
	before := f.used
	for chunk := range f.unwritten.Range {
		f.dropLocked(chunk.(int64))
	}
	return f.used < before
}

func (f *File) dropLocked(chunk int64) {
	if slot := f.slotOf(chunk); slot != 0 {
		f.publish(chunk, 0)
		f.releaseLocked(slot)
		f.unwritten.Delete(chunk)
	}
}

func (f *File) punch(off, length int64) error {
	f.writing.RLock()
	defer f.writing.RUnlock()
	for e := range f.extents(off, length) {
		if e.at == 0 {
			continue
		}
		if err := f.backing.Punch(e.at, e.to-e.from); err != nil {
			return err
		}
	}
	return nil
}
