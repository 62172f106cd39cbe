package packed

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"io"

	"github.com/ncw/directio"
)

// MovesMax is how many chunks one call of Shrink moves. The file system needs space for them.
const MovesMax = 8

// Slack returns how much shorter the file could be, and the size of its chunks.
func (f *File) Slack() (slackBytes, usedBytes int64) {
	f.table.Lock()
	defer f.table.Unlock()
	return offsetOf(f.freeLocked()), offsetOf(f.used)
}

// Shrink moves some of the last chunks to free slots, and cuts off the free end of the file.
func (f *File) Shrink() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.table.Lock()
	defer f.table.Unlock()
	if err := f.settleLocked(); err != nil {
		return err
	}
	if err := f.moveLocked(); err != nil {
		return err
	}
	count := len(f.chunks)
	for count > 1 && f.chunks[count-1] == 0 {
		count--
	}
	f.chunks, f.resized = f.chunks[:count], true
	f.firstFree = min(f.firstFree, count)
	f.unsettled.Store(true)
	return f.settleLocked()
}

// lastLocked returns the last slots that have chunks and a free slot before them, in ascending order.
func (f *File) lastLocked() (slots []int) {
	freeBefore := f.freeLocked()
	for slot := len(f.chunks) - 1; len(slots) < min(MovesMax, freeBefore); slot-- {
		if f.chunks[slot] != 0 {
			slots = append([]int{slot}, slots...)
		} else if !isTable(slot) {
			freeBefore--
		}
	}
	return slots
}

func (f *File) moveLocked() error {
	sources := f.lastLocked()
	if len(sources) == 0 {
		return nil
	}
	targets := make([]int, len(sources))
	for i, source := range sources {
		targets[i] = f.takeLocked(int64(f.chunks[source] - 1))
	}
	if err := f.copyLocked(sources, targets); err != nil {
		f.releaseLocked(targets...)
		return err
	}
	for _, target := range targets {
		f.publish(int64(f.chunks[target]-1), target)
	}
	f.releaseLocked(sources...)
	return f.settleLocked()
}

// copyLocked writes and verifies the targets' content, and then writes their entries.
func (f *File) copyLocked(sources, targets []int) error {
	p := directio.AlignedBlock(ChunkBytes)
	for i, source := range sources {
		if _, err := f.backing.ReadAt(p, offsetOf(source)); err != nil {
			return err
		}
		if err := WriteSparse(f.backing, p, offsetOf(targets[i])); err != nil {
			return err
		}
	}
	if err := f.flushLocked(); err != nil {
		return err
	}
	for i, source := range sources {
		if err := Compare(f.backing, offsetOf(source), f.backing, offsetOf(targets[i]), p); err != nil {
			return err
		}
	}
	return f.writePagesLocked()
}

// Compare reads an original again, because bytes can change on their way, and its copy. Both are as long as buf.
func Compare(source io.ReaderAt, sourceAt int64, target io.ReaderAt, targetAt int64, buf []byte) error {
	if _, err := source.ReadAt(buf, sourceAt); err != nil {
		return err
	}
	seed := maphash.MakeSeed()
	want := maphash.Bytes(seed, buf)
	if _, err := target.ReadAt(buf, targetAt); err != nil {
		return err
	}
	if maphash.Bytes(seed, buf) != want {
		return fmt.Errorf("the copy of offset %#x differs from its original: check the drive and the memory", sourceAt)
	}
	return nil
}

var zeros [blockBytes]byte

// WriteSparse writes the blocks of p that are not all zeros.
func WriteSparse(w io.WriterAt, p []byte, off int64) error {
	for from := 0; from < len(p); from += blockBytes {
		to := from
		for to < len(p) && !bytes.HasPrefix(p[to:], zeros[:]) {
			to += blockBytes
		}
		if to == from {
			continue
		}
		if _, err := w.WriteAt(p[from:to], off+int64(from)); err != nil {
			return err
		}
		from = to
	}
	return nil
}
