package packed

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"

	"ashlar/internal/seedtest"
)

type image struct {
	blocks map[int64][]byte
	length int64
}

func (i image) clone() image { return image{maps.Clone(i.blocks), i.length} }

func (i *image) punch(from, to int64) {
	maps.DeleteFunc(i.blocks, func(off int64, _ []byte) bool { return from <= off && off < to })
}

// memory is a file of which a power cut keeps any of the changes since the last flush. It may also destroy
// the blocks of the table that they write.
type memory struct {
	now, durable image
	pending      []func(*image)
	overwritten  []int64                // the blocks of the table among them
	exposed      bool                   // both copies of the first page have been among them
	fault        func(flush bool) error // is asked before each change
	beforeRead   func(off int64) error
}

func newMemory(t *testing.T, deviceBytes int64) *memory {
	m := &memory{now: image{map[int64][]byte{}, ChunkBytes}, fault: func(bool) error { return nil }}
	check(t, WriteSparse(m, Empty(deviceBytes), 0))
	check(t, m.Flush())
	return m
}

func (m *memory) change(f func(*image)) error {
	err := m.fault(false)
	if err == nil {
		f(&m.now)
		m.pending = append(m.pending, f)
	}
	return err
}

func (m *memory) ReadAt(p []byte, off int64) (int, error) {
	if m.beforeRead != nil {
		if err := m.beforeRead(off); err != nil {
			return 0, err
		}
	}
	if off+int64(len(p)) > m.now.length {
		return 0, io.EOF
	}
	clear(p)
	for at := 0; at < len(p); at += blockBytes {
		copy(p[at:], m.now.blocks[off+int64(at)])
	}
	return len(p), nil
}

func (m *memory) WriteAt(p []byte, off int64) (int, error) {
	for at := 0; at < len(p); at += blockBytes {
		block := bytes.Clone(p[at:][:blockBytes])
		if err := m.change(func(i *image) { i.blocks[off+int64(at)] = block }); err != nil {
			return at, err
		}
		if off < ChunkBytes {
			m.overwritten = append(m.overwritten, off+int64(at))
		}
		if off%copyBytes == entriesAt && slices.Contains(m.overwritten, off^copyBytes) {
			m.exposed = true
		}
	}
	return len(p), nil
}

func (m *memory) Punch(off, length int64) error {
	return m.change(func(i *image) { i.punch(off, off+length) })
}

func (m *memory) Truncate(length int64) error {
	return m.change(func(i *image) {
		i.punch(length, 1<<62)
		i.length = length
	})
}

func (m *memory) Length() (int64, error) { return m.now.length, nil }

func (m *memory) Flush() error {
	err := m.fault(true)
	if err == nil {
		m.durable, m.pending, m.overwritten = m.now.clone(), nil, nil
	}
	return err
}

func (m *memory) cutPower(r *rand.Rand) {
	for _, f := range m.pending {
		if r.IntN(2) == 0 {
			f(&m.durable)
		}
	}
	for _, off := range m.overwritten {
		if r.IntN(3) == 0 {
			m.durable.blocks[off] = bytes.Repeat([]byte{0xff * byte(r.IntN(2))}, blockBytes)
		}
	}
	m.now, m.pending, m.overwritten = m.durable.clone(), nil, nil
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, m *memory) *File {
	t.Helper()
	f, err := Open(m)
	check(t, err)
	return f
}

func write(f *File, off int64, values ...uint64) error {
	p := make([]byte, len(values)*blockBytes)
	for i, value := range values {
		le.PutUint64(p[i*blockBytes:], value)
	}
	_, err := f.WriteAt(p, off)
	return err
}

func read(t *testing.T, f *File, off int64) uint64 {
	t.Helper()
	p := make([]byte, blockBytes)
	_, err := f.ReadAt(p, off)
	check(t, err)
	return le.Uint64(p)
}

// place is what a block of the device may hold: now, and after a power cut.
type place struct{ now, later []uint64 }

func (p *place) set(value uint64, err error) {
	if err == nil {
		p.now = nil
	}
	p.now, p.later = append(p.now, value), append(p.later, value)
}

// Writes, discards and moves meet a full file system, kills and power cuts at any step.
func TestAgainstModel(t *testing.T) {
	t.Run("one page", func(t *testing.T) { againstModel(t, 0) })
	t.Run("two pages", func(t *testing.T) { againstModel(t, pageSlots-6) })
}

func againstModel(t *testing.T, otherChunks int64) {
	const chunks = 12
	r := seedtest.Rand(t)
	m := newMemory(t, (chunks+otherChunks)*ChunkBytes)
	check(t, errors.Join(open(t, m).provide(chunks, chunks+otherChunks), m.Flush()))
	var killed bool
	m.fault = func(flush bool) error {
		killed = killed || r.IntN(30) == 0
		if killed {
			return syscall.EIO
		}
		if !flush && r.IntN(30) == 0 {
			return syscall.ENOSPC
		}
		return nil
	}
	places := make([]place, 2*chunks) // the first and the last block of each chunk
	offset := func(i int) int64 { return int64((i+1)/2*ChunkBytes - i%2*blockBytes) }
	for i := range places {
		places[i].set(0, nil)
	}
	f := open(t, m)
	for step := uint64(1); step < 1000; step++ {
		switch i, kind := r.IntN(len(places)-1), r.IntN(11); {
		case kind < 4:
			values := []uint64{2 * step, 2*step + 1}[:1+i%2]
			err := write(f, offset(i), values...)
			for n, value := range values {
				places[i+n].set(value, err)
			}
		case kind < 6:
			last := min(i+r.IntN(6), len(places)-1)
			err := f.Discard(offset(i), offset(last)+blockBytes-offset(i))
			for ; i <= last; i++ {
				places[i].set(0, err)
			}
		case kind < 8:
			_ = f.Shrink() // it changes no content, whether it fails or not
		case kind < 9:
			f.Trim()
		case m.Flush() == nil:
			for i := range places {
				places[i].later = slices.Clone(places[i].now)
			}
		}
		if m.exposed {
			t.Fatalf("step %d: both copies of a page were written without a flush between them", step)
		}
		if killed && r.IntN(3) > 0 {
			m.cutPower(r)
			for i := range places {
				places[i].now = slices.Clone(places[i].later)
			}
		}
		if killed {
			f, killed = open(t, m), false
		}
		for i, p := range places {
			if got := read(t, f, offset(i)); !slices.Contains(p.now, got) {
				t.Fatalf("step %d: place %d has %d, want one of %v", step, i, got, p.now)
			}
		}
	}
}

func filled(t *testing.T, chunks int) (*memory, *File) {
	m := newMemory(t, 1<<47)
	f := open(t, m)
	for i := range chunks {
		check(t, write(f, offsetOf(i), uint64(i+1)))
	}
	return m, f
}

func TestTheLengthFollowsTheContentAcrossGroups(t *testing.T) {
	m, f := filled(t, 0)
	check(t, f.provide(0, groupSlots))
	end := f.Bytes() - blockBytes
	check(t, write(f, end, 7))
	f = open(t, m)
	check(t, f.Discard(0, 1<<40))
	check(t, f.Shrink())
	if got := read(t, open(t, m), end); got != 7 || m.now.length != 2*ChunkBytes {
		t.Errorf("read %d from a file of %d bytes", got, m.now.length)
	}
}

func TestAReadFollowsItsChunk(t *testing.T) {
	m, f := filled(t, 2)
	check(t, f.Discard(0, ChunkBytes))
	m.beforeRead = func(int64) error {
		m.beforeRead = nil
		return errors.Join(f.Shrink(), write(f, 0, 9))
	}
	if got := read(t, f, ChunkBytes); got != 2 {
		t.Errorf("read %d", got)
	}
}

func TestADamagedCopyDoesNotReplaceItsChunk(t *testing.T) {
	m, f := filled(t, 2)
	check(t, f.Discard(0, ChunkBytes))
	m.fault = func(bool) error {
		delete(m.now.blocks, offsetOf(1))
		return nil
	}
	if err := f.Shrink(); err == nil || read(t, open(t, m), ChunkBytes) != 2 {
		t.Errorf("the chunk has moved: %v", err)
	}
}

func TestLongWritesNeedFewFlushes(t *testing.T) {
	const chunks, batch = 256, 4
	m, f := filled(t, 1)
	flushes := 0
	m.fault = func(flush bool) error {
		if flush {
			flushes++
		}
		return nil
	}
	for i := range chunks {
		check(t, write(f, offsetOf(i^(batch-1)), 1)) // each batch backwards
	}
	if flushes > 16 || m.now.length > offsetOf(1+chunks+aheadMax) {
		t.Errorf("%d flushes, and a file of %d bytes", flushes, m.now.length)
	}
}

func TestEachCopyOfTheTableRepairsTheOther(t *testing.T) {
	m, _ := filled(t, 3)
	for _, unreadable := range []bool{false, true} {
		for _, at := range copies {
			m.now.punch(at, at+copyBytes)
			m.beforeRead = func(off int64) error {
				if unreadable && at <= off && off < at+copyBytes {
					return syscall.EIO
				}
				return nil
			}
			f := open(t, m)
			check(t, write(f, 0, 1))
			if got := read(t, f, 2*ChunkBytes); got != 3 {
				t.Fatalf("without the copy at %d: read %d", at, got)
			}
		}
	}
}

func TestSlotsWithoutEntriesAreKept(t *testing.T) {
	m, _ := filled(t, 3)
	for _, at := range copies {
		delete(m.now.blocks, at+entriesAt)
	}
	for range 2 {
		f := open(t, m)
		check(t, errors.Join(write(f, 0, 9), f.Shrink()))
	}
	for slot := 1; slot <= 3; slot++ {
		if block := m.now.blocks[offsetOf(slot)]; block == nil || int(block[0]) != slot {
			t.Errorf("slot %d was freed", slot)
		}
	}
}

func TestAShortFileIsRejected(t *testing.T) {
	m, _ := filled(t, 3)
	for _, length := range []int64{4*ChunkBytes - 1, 3 * ChunkBytes, ChunkBytes, blockBytes} {
		check(t, m.Truncate(length))
		if _, err := Open(m); !errors.As(err, &CutOff{}) {
			t.Errorf("%d bytes: %v", length, err)
		}
	}
}

func TestGoldenTable(t *testing.T) {
	m, _ := filled(t, 2)
	for at, want := range map[int64]string{
		0:         "4153484c4152646b0200000000100000a7673063000000007061636b65643031000000000080",
		lengthAt:  "03000000fec2452a",
		entriesAt: "00000000c74b674801000000c74b674802000000c74b6748",
	} {
		if got := hex.EncodeToString(m.now.blocks[at][:len(want)/2]); got != want {
			t.Errorf("at %d: %s", at, got)
		}
	}
}
