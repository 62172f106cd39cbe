package expected

import (
	"errors"
	"io"
	"os"

	"ashlar"
)

const spoolBytes = 4 * ashlar.MiB

// spool is a sequence of bytes that only grows. Its end is in memory, the rest in a file.
type spool struct {
	dir       string
	space     func() error
	memoryMax int

	file    *os.File // nil while everything fits in memory
	written int64
	tail    []byte
}

func (s *spool) size() int64 { return s.written + int64(len(s.tail)) }

func (s *spool) append(b []byte) (err error) {
	s.tail = append(s.tail, b...)
	if len(s.tail) < s.memoryMax {
		return nil
	}
	if s.space != nil {
		if err := s.space(); err != nil {
			return err
		}
	}
	if s.file == nil {
		if s.file, err = os.CreateTemp(s.dir, "expected-"); err != nil {
			return err
		}
		if err := os.Remove(s.file.Name()); err != nil {
			return err
		}
	}
	if _, err := s.file.Write(s.tail); err != nil {
		return err
	}
	s.written, s.tail = s.size(), s.tail[:0]
	return nil
}

// ReadAt fills all of b, or fails.
func (s *spool) ReadAt(b []byte, off int64) (n int, err error) {
	if off+int64(len(b)) > s.size() {
		return 0, errors.Join(errors.New("read beyond the sorted stripes"), io.ErrUnexpectedEOF)
	}
	if off < s.written {
		if n, err = s.file.ReadAt(b[:min(int64(len(b)), s.written-off)], off); err != nil {
			return n, err
		}
	}
	return n + copy(b[n:], s.tail[max(0, off-s.written):]), nil
}

func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // it is unlinked: nothing is lost
	}
	s.file, s.written, s.tail = nil, 0, nil
}
