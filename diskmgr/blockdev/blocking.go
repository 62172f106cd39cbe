package blockdev

import (
	"sync/atomic"
	"syscall"
	"time"
	_ "unsafe" // for go:linkname
)

// The runtime keeps these names and signatures for outside use: go.dev/issue/67401.

//go:linkname entersyscallblock runtime.entersyscallblock
func entersyscallblock()

//go:linkname exitsyscall runtime.exitsyscall
func exitsyscall()

//go:linkname nanotime runtime.nanotime
func nanotime() int64

// quickCall is the duration below which waking another thread costs more than it gains.
const quickCall = 50 * time.Microsecond

// blocking makes system calls of one kind that may wait for one device.
type blocking struct {
	quick atomic.Bool // the last call took less than quickCall
}

// call hands Go's processor to another thread first, unless the last call was quick. In an
// ordinary system call the runtime does that up to 10 ms later, so hardly more disks would
// work at once than there are cores.
//
// The stack must not grow between entersyscallblock and exitsyscall.
//
//go:nosplit
//go:norace
//go:uintptrescapes
func (b *blocking) call(trap, a1, a2, a3, a4 uintptr) (int, error) {
	var (
		n            uintptr
		errno        syscall.Errno
		began, ended int64
	)
	if b.quick.Load() {
		began = nanotime()
		n, _, errno = syscall.Syscall6(trap, a1, a2, a3, a4, 0, 0)
		ended = nanotime()
	} else {
		entersyscallblock()
		began = nanotime()
		n, _, errno = syscall.RawSyscall6(trap, a1, a2, a3, a4, 0, 0)
		ended = nanotime() // without the wait for a processor
		exitsyscall()
	}
	b.quick.Store(time.Duration(ended-began) < quickCall)
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
