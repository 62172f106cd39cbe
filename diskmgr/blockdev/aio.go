package blockdev

import (
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// aioDepth is how many reads of one device are in flight at once. Further reads use pread.
const aioDepth = 128

// aio is the engine whose reads block no thread. io_submit(2) begins them, and an eventfd in Go's
// network poller says that some have ended. Writes and flushes use the pread engine.
//
// The reaper is a goroutine that waits for the eventfd. It ends when close was called and the device
// has completed every read.
type aio struct {
	pread
	queue queue
	event *os.File
	tells uint32 // the descriptor of event

	mu struct {
		sync.Mutex
		free    []uint8
		closing bool
	}
	slots  [aioDepth]aioSlot
	events [aioDepth]aioEvent // used only by the reaper
	ended  chan struct{}      // closed by the reaper
}

type aioSlot struct {
	control aioControl
	p       []byte // the device writes to it
	done    chan int64
}

func newAIO(file *os.File) (*aio, error) {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		return nil, err
	}
	e := &aio{pread: pread{file: file}, event: os.NewFile(uintptr(fd), "eventfd"), tells: uint32(fd), ended: make(chan struct{})}
	conn, err := e.event.SyscallConn()
	if err == nil {
		e.queue, err = newQueue(aioDepth)
	}
	if err != nil {
		e.event.Close()
		return nil, err
	}
	for i := range uint8(aioDepth) {
		e.slots[i].done = make(chan int64, 1)
		e.mu.free = append(e.mu.free, i)
	}
	go e.reaper(conn)
	return e, nil
}

func (e *aio) reaper(conn syscall.RawConn) {
	defer e.event.Close()
	defer e.queue.destroy() // takes some milliseconds, for which nobody waits
	defer close(e.ended)
	// The poller reports every change of the eventfd, so that nobody has to read it.
	_ = conn.Read(func(uintptr) bool {
		e.reap()
		e.mu.Lock()
		defer e.mu.Unlock()
		return e.idleLocked()
	})
}

// idleLocked reports whether the engine is closed and nothing is in flight.
func (e *aio) idleLocked() bool { return e.mu.closing && len(e.mu.free) == aioDepth }

// reap wakes the callers whose reads have ended.
func (e *aio) reap() {
	for {
		n, err := e.queue.reap(0, e.events[:])
		for _, ev := range e.events[:n] {
			e.slots[ev.user].done <- ev.result
		}
		if err == nil && n < aioDepth {
			return // a read that ends from here on signals the eventfd again
		}
	}
}

func (e *aio) readAt(p []byte, off int64) (int, error) {
	i, free, err := e.take()
	if err != nil {
		return 0, err
	}
	n := 0
	if free {
		n, err = e.once(&e.slots[i], i, p, off)
		e.giveBack(i)
	}
	if err != nil || n == len(p) {
		return n, err
	}
	rest, err := e.pread.readAt(p[n:], off+int64(n))
	return n + rest, err
}

// once makes one read. It returns no bytes if the kernel does not start the read, because its queue is
// full or the file system does not support that.
func (e *aio) once(s *aioSlot, i uint8, p []byte, off int64) (int, error) {
	s.p = p
	s.control = aioControl{user: uint64(i), op: aioRead, addr: uint64(uintptr(unsafe.Pointer(unsafe.SliceData(p)))),
		length: uint64(len(p)), off: off, tells: aioTells, event: e.tells}
	list := [1]*aioControl{&s.control}
	err := control(e.file, func(fd int) error {
		s.control.fd = uint32(fd)
		_, err := e.queue.submit(list[:])
		return err
	})
	if err == os.ErrClosed {
		return 0, err
	}
	if err != nil {
		return 0, nil
	}
	result := <-s.done
	if result < 0 {
		return 0, unix.Errno(-result)
	}
	return int(result), nil
}

func (e *aio) take() (i uint8, free bool, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := len(e.mu.free)
	switch {
	case e.mu.closing:
		return 0, false, os.ErrClosed
	case n == 0:
		return 0, false, nil
	}
	i = e.mu.free[n-1]
	e.mu.free = e.mu.free[:n-1]
	return i, true, nil
}

func (e *aio) giveBack(i uint8) {
	e.slots[i].p = nil
	e.mu.Lock()
	defer e.mu.Unlock()
	e.mu.free = append(e.mu.free, i)
	e.endLocked()
}

// endLocked wakes the reaper if it is to end. It cannot have ended before: it needs mu.
func (e *aio) endLocked() {
	if e.idleLocked() {
		one := [8]byte{1} // the eventfd counts; any value but 0 is a change
		_, _ = unix.Write(int(e.tells), one[:])
	}
}

func (e *aio) close() {
	e.mu.Lock()
	e.mu.closing = true
	e.endLocked()
	e.mu.Unlock()
	timer := time.NewTimer(closeWait)
	defer timer.Stop()
	select {
	case <-e.ended:
	case <-timer.C: // a hung device: the reaper ends when it responds
	}
}

func (e *aio) name() Engine { return EngineAIO }
