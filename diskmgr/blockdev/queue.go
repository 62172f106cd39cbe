package blockdev

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// queue is an io_context_t of Linux AIO, the older of the kernel's two asynchronous interfaces; zero
// is none. The thread that submits can continue with other work, and any thread can wait: an io_uring
// would finish the I/O in the one that submitted it.
type queue uintptr

// newQueue fails with EAGAIN when the machine's fs.aio-max-nr is used up.
func newQueue(depth int) (q queue, err error) {
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, uintptr(depth), uintptr(unsafe.Pointer(&q)), 0); errno != 0 {
		return 0, errno
	}
	return q, nil
}

// submit returns how many of the requests the kernel has started, counted from the first.
func (q queue) submit(list []*aioControl) (int, error) {
	n, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, uintptr(q), uintptr(len(list)), uintptr(unsafe.Pointer(unsafe.SliceData(list))))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// reap collects the completed requests, and waits until there are at least that many. With zero it
// does not wait.
func (q queue) reap(atLeast int, into []aioEvent) (int, error) {
	if atLeast > 0 {
		var wait blocking // a new one always hands the processor over
		return wait.call(unix.SYS_IO_GETEVENTS, uintptr(q), uintptr(atLeast), uintptr(len(into)), uintptr(unsafe.Pointer(unsafe.SliceData(into))))
	}
	var now unix.Timespec
	n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, uintptr(q), 0, uintptr(len(into)),
		uintptr(unsafe.Pointer(unsafe.SliceData(into))), uintptr(unsafe.Pointer(&now)), 0)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}

// destroy returns when no request of the queue is in flight any more.
func (q queue) destroy() { _, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, uintptr(q), 0, 0) }

// The operations and flags of an aioControl.
const (
	aioRead  = 0 // IOCB_CMD_PREAD
	aioWrite = 1 // IOCB_CMD_PWRITE
	aioTells = 1 // IOCB_FLAG_RESFD
)

// aioControl is struct iocb of linux/aio_abi.h, on a little-endian machine.
type aioControl struct {
	user   uint64
	_      uint32
	flags  uint32
	op     uint16
	_      int16
	fd     uint32
	addr   uint64
	length uint64
	off    int64
	_      uint64
	tells  uint32 // with aioTells, event is the descriptor of an eventfd that the kernel signals on completion
	event  uint32
}

// aioEvent is struct io_event.
type aioEvent struct {
	user, control uint64
	result, _     int64
}
