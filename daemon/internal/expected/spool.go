package expected

import (
	"errors"
	"io"

	"ashlar"
	"ashlar/internal/extsort"
)

const spoolBytes = 4 * ashlar.MiB

// spool is a sequence of bytes that only grows. Its end is in memory, the rest in a file.
type spool struct {
	file      extsort.File
	memoryMax int
	tail      []byte
}

func newSpool(temp extsort.Temp, memoryMax int) spool {
	return spool{file: extsort.File{Temp: temp}, memoryMax: memoryMax}
}

func (s *spool) size() int64 { return s.file.Size() + int64(len(s.tail)) }

func (s *spool) append(b []byte) error {
	s.tail = append(s.tail, b...)
	if len(s.tail) < s.memoryMax {
		return nil
	}
	if err := s.file.Append(s.tail); err != nil {
		return err
	}
	s.tail = s.tail[:0]
	return nil
}

// ReadAt fills all of b, or fails.
func (s *spool) ReadAt(b []byte, off int64) (n int, err error) {
	if off+int64(len(b)) > s.size() {
		return 0, errors.Join(errors.New("read beyond the sorted stripes"), io.ErrUnexpectedEOF)
	}
	written := s.file.Size()
	if off < written {
		if n, err = s.file.ReadAt(b[:min(int64(len(b)), written-off)], off); err != nil {
			return n, err
		}
	}
	return n + copy(b[n:], s.tail[max(0, off-written):]), nil
}

func (s *spool) close() {
	s.file.Close()
	s.tail = nil
}
