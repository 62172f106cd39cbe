package blockdev

import (
	"errors"
	"fmt"
	"io"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"

	"ashlar"
)

// Engine names the way in which bytes get to a device and back.
type Engine string

const (
	// EngineAuto is the one that costs less at the depth which a daemon has; the
	// package comment has the figures.
	EngineAuto Engine = "auto"
	// EnginePread is one system call for each I/O, made by the caller's thread.
	EnginePread Engine = "pread"
	// EngineAIO is pread with reads that no thread waits for.
	EngineAIO Engine = "aio"
	// engineUring is still in configurations. Choose replaces it with EngineAuto.
	engineUring Engine = "uring"
)

// Options say how to open a device. The zero value is fine.
type Options struct {
	// Engine is one that Choose returned, EnginePread if empty. A device whose
	// queue the kernel refuses is served by pread, as is a file without O_DIRECT:
	// Device.Engine tells which it has become.
	Engine Engine
	// Sparse makes Discard free the space of a regular file, even if it looks fully allocated.
	Sparse bool
}

// Choose returns the engine that will serve when want is asked for, and, where
// that is not want, why. It asks the kernel for a queue and lets it go again.
// Kind Invalid for a name that it does not know.
func Choose(want Engine) (use Engine, why error, err error) {
	switch want {
	case EnginePread:
		return EnginePread, nil, nil
	case EngineAIO, EngineAuto, "":
		q, why := newQueue(1)
		if why == nil {
			q.destroy()
			return EngineAIO, nil, nil
		}
		if want != EngineAIO {
			why = nil // nobody asked for it
		}
		return EnginePread, why, nil
	case engineUring:
		use, _, err = Choose(EngineAuto)
		return use, errors.New("the io_uring engine was removed: leave the setting out"), err
	default:
		return "", nil, ashlar.E("blockdev: engine", string(want), ashlar.Invalid, fmt.Errorf("want %s, %s or %s", EngineAuto, EngineAIO, EnginePread))
	}
}

// engine moves bytes between memory and one open device. All of p is moved, or
// there is an error; interrupted and short calls are its affair. Errors are bare
// causes. After close began, calls fail with os.ErrClosed.
type engine interface {
	readAt(p []byte, off int64) (int, error)
	writeAt(p []byte, off int64) (int, error)
	flush() error
	// close refuses new calls and waits a bounded time for those under way.
	close()
	name() Engine
}

// newEngine returns the engine for an open device.
func newEngine(file *os.File, direct bool, o Options) engine {
	if o.Engine == EngineAIO && direct {
		if e, err := newAIO(file); err == nil {
			return e
		}
	}
	return &pread{file: file}
}

// pread is the engine of plain system calls. The file's own count of users
// keeps it open until the last call has returned.
type pread struct {
	file            *os.File
	writes, flushes blocking
}

func (e *pread) readAt(p []byte, off int64) (int, error) { return e.file.ReadAt(p, off) }
func (e *pread) close()                                  {}
func (e *pread) name() Engine                            { return EnginePread }

// pwrite64 takes its offset in one argument only on 64-bit machines: others must not compile.
const _ uintptr = 1 << 63

func (e *pread) writeAt(p []byte, off int64) (done int, err error) {
	err = control(e.file, func(fd int) error {
		for done < len(p) {
			n, err := e.writes.call(unix.SYS_PWRITE64, uintptr(fd), uintptr(unsafe.Pointer(&p[done])), uintptr(len(p)-done), uintptr(off+int64(done)))
			if err != nil {
				return err
			}
			if n == 0 {
				return io.ErrUnexpectedEOF
			}
			done += n
		}
		return nil
	})
	return done, err
}

func (e *pread) flush() error {
	return control(e.file, func(fd int) error {
		_, err := e.flushes.call(unix.SYS_FDATASYNC, uintptr(fd), 0, 0, 0)
		return err
	})
}
