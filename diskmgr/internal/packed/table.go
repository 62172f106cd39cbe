package packed

import (
	"maps"
	"slices"

	"github.com/ncw/directio"
)

const (
	// Each change of the table costs a flush. So a writer gets one chunk in advance for every aheadShare that
	// precede it, up to aheadMax. That also keeps the chunks of concurrent writers in runs.
	aheadShare, aheadMax = 2, 32
	// gapMax is how many chunks a writer may skip, because the parts of a long write arrive in any order.
	gapMax = 8
)

func (f *File) missing(first, end int64) (chunks []int64) {
	for chunk := first; chunk < end; chunk++ {
		if f.slotOf(chunk) == 0 {
			chunks = append(chunks, chunk)
		}
	}
	return chunks
}

// provide gives slots to the chunks from first to before end.
func (f *File) provide(first, end int64) error {
	if !f.unsettled.Load() && f.missing(first, end) == nil {
		return nil
	}
	f.table.Lock()
	defer f.table.Unlock()
	complete := f.missing(first, end) == nil
	if complete && f.failed != nil { // the owner tests whether the device works again
		return nil
	}
	if err := f.settleLocked(); err != nil || complete {
		return err
	}
	chunks := f.missing(f.widen(first, end))
	for f.freeLocked() < len(chunks) {
		if err := f.growLocked(len(chunks) - f.freeLocked()); err != nil {
			f.unsettled.Store(true)
			return err
		}
	}
	slots := make([]int, len(chunks))
	for i, chunk := range chunks {
		slots[i] = f.takeLocked(chunk)
	}
	if err := f.writeTablesLocked(); err != nil {
		f.releaseLocked(slots...)
		return err
	}
	f.resized = false
	for i, chunk := range chunks { // only now, so that the flush of any writer covers the entries
		f.unwritten.Store(chunk, nil)
		f.publish(chunk, slots[i])
	}
	return nil
}

// widen adds the chunks that a sequential writer is about to need.
func (f *File) widen(first, end int64) (int64, int64) {
	for before := first - 1; before >= max(0, first-1-gapMax); before-- {
		if f.slotOf(before) != 0 {
			first = before + 1
			break
		}
	}
	start := first
	for start > max(0, end-aheadShare*aheadMax) && f.slotOf(start-1) != 0 {
		start--
	}
	limit := min(end+min((end-start-1)/aheadShare, aheadMax), f.bytes/ChunkBytes)
	for end < limit && f.slotOf(end) == 0 {
		end++
	}
	return first, end
}

func (f *File) freeLocked() int {
	tables := (len(f.chunks) + groupSlots - 1) / groupSlots
	return len(f.chunks) - tables - f.used
}

// firstFreeLocked returns the number of slots if none is free.
func (f *File) firstFreeLocked() int {
	for f.firstFree < len(f.chunks) && (isTable(f.firstFree) || f.chunks[f.firstFree] != 0) {
		f.firstFree++
	}
	return f.firstFree
}

// takeLocked gives the first free slot to a chunk.
func (f *File) takeLocked(chunk int64) (slot int) {
	slot = f.firstFreeLocked()
	f.chunks[slot] = uint32(chunk + 1)
	f.dirty[slot/pageSlots] = true
	f.used++
	return slot
}

// releaseLocked frees slots that are not published.
func (f *File) releaseLocked(slots ...int) {
	for _, slot := range slots {
		f.chunks[slot] = 0
		f.dirty[slot/pageSlots] = true
		f.firstFree = min(f.firstFree, slot)
	}
	f.used -= len(slots)
	f.released = append(f.released, slots...)
	f.releases.Add(1)
	f.unsettled.Store(true)
}

// growLocked adds slots to the file, but not yet to its recorded length.
func (f *File) growLocked(more int) error {
	count := len(f.chunks) + more
	f.resized = true
	if err := f.backing.Truncate(offsetOf(count)); err != nil {
		return err
	}
	for page := (len(f.chunks) + pageSlots - 1) / pageSlots; page*pageSlots < count; page++ {
		if err := f.writeCopies(encodePage(page, nil), entryOffset(page*pageSlots)); err != nil {
			return err
		}
	}
	f.chunks = append(f.chunks, make([]uint32, more)...)
	return nil
}

// settleLocked makes the file agree with the memory, durably. It may be repeated after an error.
func (f *File) settleLocked() error {
	if f.failed != nil || !f.unsettled.Load() {
		return f.failed
	}
	for _, step := range []func() error{f.flushLocked, f.writeTablesLocked, f.flushLocked, f.freeSpaceLocked, f.flushLocked} {
		if err := step(); err != nil {
			return err
		}
	}
	f.released, f.resized, f.badHeader = nil, false, false
	f.unsettled.Store(false)
	return nil
}

func (f *File) flushLocked() error {
	f.failed = f.backing.Flush()
	return f.failed
}

// writeTablesLocked needs a dirty page or a flush since the last growth, which must be durable before the length.
func (f *File) writeTablesLocked() error {
	if f.badHeader {
		if err := Resize(f.backing, f.bytes); err != nil {
			return err
		}
	}
	if err := f.writePagesLocked(); err != nil || !f.resized {
		return err
	}
	return f.writeLengthLocked()
}

func (f *File) freeSpaceLocked() error {
	slices.Sort(f.released)
	for rest := f.released; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n] == rest[0]+n {
			n++
		}
		if err := f.backing.Punch(offsetOf(rest[0]), offsetOf(n)); err != nil {
			return err
		}
		rest = rest[n:]
	}
	if !f.resized {
		return nil
	}
	return f.backing.Truncate(offsetOf(len(f.chunks)))
}

// writePagesLocked flushes between the two copies of the dirty pages, and leaves the second one to the next flush.
func (f *File) writePagesLocked() error {
	if len(f.dirty) == 0 {
		return nil
	}
	if err := f.writeSparesLocked(); err != nil {
		return err
	}
	if err := f.flushLocked(); err != nil {
		return err
	}
	for page := range f.dirty {
		f.spare[page] = 1 - f.spare[page]
	}
	if err := f.writeSparesLocked(); err != nil {
		return err
	}
	clear(f.dirty)
	return nil
}

func (f *File) writeSparesLocked() error {
	for _, page := range slices.Sorted(maps.Keys(f.dirty)) {
		if _, err := f.backing.WriteAt(encodePage(page, f.chunks), entryOffset(page*pageSlots)+copies[f.spare[page]]); err != nil {
			return err
		}
	}
	return nil
}

func (f *File) writeLengthLocked() error {
	p := directio.AlignedBlock(blockBytes)
	putEntry(p, 0, uint32(len(f.chunks)))
	return f.writeCopies(p, lengthAt)
}

func (f *File) writeCopies(p []byte, off int64) error {
	for _, at := range copies {
		if _, err := f.backing.WriteAt(p, off+at); err != nil {
			return err
		}
	}
	return nil
}
