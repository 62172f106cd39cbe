package inspect

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	sectorBytes = 4096
	// A failed read is repeated in parts of this length, and a failed part sector by sector.
	partBytes = 16 * sectorBytes
	// After burstBytes of bad sectors, a failed part whose last sector is bad too counts as bad throughout.
	burstBytes = 4 * partBytes
	// probePlaces show whether the device responds at all.
	probePlaces = 8
)

// medium reads a device that may have bad sectors. It returns zeros for them, so that the checksums reject
// only what they touch, and does not try them again: a drive takes seconds for each attempt. It is safe
// for concurrent use.
type medium struct {
	cached io.ReaderAt
	// direct repeats failed reads. The page cache may read more than was asked for, and fail all of it.
	direct io.ReaderAt
	bytes  int64

	mu  sync.Mutex
	bad []int64 // offsets of sectors, ascending
}

func newMedium(f *os.File) (*medium, error) {
	bytes, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, fmt.Errorf("size: %w", err)
	}
	m := &medium{cached: f, direct: uncached{f}, bytes: bytes}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return m, err
	}
	return m.unpack()
}

// ReadAt fails only if the device does not respond, or ends before p does.
func (m *medium) ReadAt(p []byte, at int64) (int, error) {
	end := at + int64(len(p))
	if at < 0 || end > m.bytes {
		return m.cached.ReadAt(p, at)
	}
	if m.badSectors(at, end) == 0 {
		if n, err := m.cached.ReadAt(p, at); err == nil || errors.Is(err, io.EOF) {
			return n, err
		}
	}
	buf := make([]byte, partBytes)
	for from := at &^ (sectorBytes - 1); from < end; from += partBytes {
		part := buf[:min(partBytes, (end-from+sectorBytes-1)&^(sectorBytes-1), m.bytes-from)]
		if err := m.readPart(part, from); err != nil {
			return 0, err
		}
		copy(p[max(from-at, 0):], part[max(at-from, 0):])
	}
	return len(p), nil
}

func (m *medium) readPart(p []byte, at int64) error {
	end := at + int64(len(p))
	inBurst := false
	if m.badSectors(at, end) == 0 && len(p) > sectorBytes {
		if _, err := m.direct.ReadAt(p, at); err == nil {
			return nil
		}
		if m.badSectors(at-burstBytes, at) == burstBytes/sectorBytes {
			if err := m.readSector(p[:sectorBytes], end-sectorBytes); err != nil {
				return err
			}
			inBurst = m.badSectors(end-sectorBytes, end) > 0
		}
	}
	for sector := range slices.Chunk(p, sectorBytes) {
		if inBurst {
			m.remember(at)
		}
		if err := m.readSector(sector, at); err != nil {
			return err
		}
		at += sectorBytes
	}
	return nil
}

func (m *medium) readSector(p []byte, at int64) error {
	if m.badSectors(at, at+1) == 0 {
		if _, err := m.direct.ReadAt(p, at); err == nil || !m.responds() {
			return err
		}
		m.remember(at)
	}
	clear(p)
	return nil
}

func (m *medium) responds() bool {
	p := make([]byte, sectorBytes)
	for i := range int64(probePlaces) {
		at := (m.bytes / probePlaces * i) &^ (sectorBytes - 1)
		if m.badSectors(at, at+1) > 0 {
			continue
		}
		if _, err := m.direct.ReadAt(p, at); err == nil {
			return true
		}
	}
	return false
}

func (m *medium) remember(at int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i, known := slices.BinarySearch(m.bad, at); !known {
		m.bad = slices.Insert(m.bad, i, at)
	}
}

// badSectors counts the known ones that the bytes [from, to) touch.
func (m *medium) badSectors(from, to int64) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	first, _ := slices.BinarySearch(m.bad, from&^(sectorBytes-1))
	end, _ := slices.BinarySearch(m.bad, to)
	return end - first
}

// problem describes the bad sectors that were met, or is empty.
func (m *medium) problem() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.bad) == 0 {
		return ""
	}
	return fmt.Sprintf("%d bytes cannot be read and are treated as zeros, the first at %d", len(m.bad)*sectorBytes, m.bad[0])
}

// openLog finds the log in the data area.
func (m *medium) openLog() (l *Log, area *io.SectionReader, err error) {
	area, from, err := DataArea(m, m.bytes)
	if err != nil {
		return nil, nil, err
	}
	if l, err = OpenLog(area, area.Size()); err != nil {
		return nil, nil, err
	}
	l.medium, l.from = m, from
	return l, area, nil
}

// hasBadSector reports whether a read of those bytes of segment n has met one.
func (l *Log) hasBadSector(n int, at, bytes int64) bool {
	at += l.from + l.where(n)
	return l.medium != nil && l.medium.badSectors(at, at+bytes) > 0
}

// uncached reads whole sectors of a file with O_DIRECT, where that is supported.
type uncached struct{ file *os.File }

func (u uncached) ReadAt(p []byte, at int64) (int, error) {
	f, err := os.OpenFile(fmt.Sprint("/proc/self/fd/", u.file.Fd()), os.O_RDONLY|unix.O_DIRECT, 0)
	if err != nil {
		return u.file.ReadAt(p, at)
	}
	defer f.Close()
	aligned, err := unix.Mmap(-1, 0, len(p), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return u.file.ReadAt(p, at)
	}
	defer unix.Munmap(aligned)
	n, err := f.ReadAt(aligned, at)
	if errors.Is(err, unix.EINVAL) {
		return u.file.ReadAt(p, at)
	}
	return copy(p, aligned[:n]), err
}
