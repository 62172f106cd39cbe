// Package fdrelease closes the descriptors of a process that has died, but that the kernel cannot remove.
//
// Linux closes descriptors when the last thread of a process ends. A thread that waits for a hanging drive does not
// end, not even after SIGKILL, and the last one also waits for all asynchronous I/O. Meanwhile the dead process
// keeps its listeners, its locks and all its other disks, and no successor can start.
//
// So a second process shares the table of descriptors, sleeps until the first one dies, and empties the table.
// A request in flight has its own reference to its file. So the drive that hangs stays locked until the dead
// process's last write has ended, and never has two writers.
//
// That holds for flock and O_EXCL on the file that is written. A lock on another file, such as Pebble's, ends at
// once. If the state directory's own volume hangs, system calls that have begun there can end after a successor has
// taken that lock. The dead process begins no further ones.
//
// The package knows no disks. `ashlar daemon` and a container's services call it. It cannot help if both
// processes are killed.
package fdrelease

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"ashlar"
)

// futexLockPI is FUTEX_LOCK_PI. The kernel hands such a lock over as soon as its owner begins to exit. A
// parent-death signal would come only after the wait for asynchronous I/O.
const futexLockPI = 6

// futexWaiters is FUTEX_WAITERS, which the kernel sets in the lock once the second process waits for it.
const futexWaiters = 1 << 31

// readyWait bounds the wait for that.
const readyWait = 10 * time.Second

// name is the second process's, so that a search for "ashlar" does not find it.
var name = [...]byte{'f', 'd', '-', 'r', 'e', 'l', 'e', 'a', 's', 'e', 0}

// AtDeath starts the second process, which ends right after this one. Call it early, because that process keeps
// a copy of the memory as it is now. The caller must not replace its program with execve afterwards.
func AtDeath() error {
	page, err := unix.Mmap(-1, 0, unix.Getpagesize(), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS)
	if err != nil {
		return fmt.Errorf("fdrelease: map a lock: %w", err)
	}
	lock, started := (*uint32)(unsafe.Pointer(&page[0])), make(chan error)
	go func() { // ends with the process. Its thread owns the lock, and does nothing that could hang.
		runtime.LockOSThread()
		*lock = uint32(unix.Gettid())
		started <- forkWithoutSignals(lock)
		select {}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("fdrelease: start a process: %w", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), readyWait)
	defer cancel()
	for atomic.LoadUint32(lock)&futexWaiters == 0 { // it would miss an earlier death
		if ashlar.Sleep(ctx, time.Millisecond) != nil {
			return errors.New("fdrelease: the second process does not wait; the kernel may lack priority-inheriting futexes")
		}
	}
	return nil
}

// forkWithoutSignals keeps Go's handlers out of the child, and lets it survive a SIGTERM to the whole service.
func forkWithoutSignals(lock *uint32) error {
	var all, before unix.Sigset_t
	all.Val[0] = math.MaxUint64
	if err := unix.PthreadSigmask(unix.SIG_SETMASK, &all, &before); err != nil {
		return err
	}
	defer unix.PthreadSigmask(unix.SIG_SETMASK, &before, nil)
	if errno := fork(lock); errno != 0 {
		return errno
	}
	return nil
}

// fork returns only in the parent. The child cannot execute a program, which would give it a table of its own. It
// has no Go runtime, so it makes only raw system calls, and its stack must not grow.
//
//go:nosplit
//go:norace
//go:noinline
func fork(lock *uint32) syscall.Errno {
	child, _, errno := syscall.RawSyscall6(unix.SYS_CLONE, unix.CLONE_FILES|uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if errno != 0 || child != 0 {
		return errno
	}
	syscall.RawSyscall6(unix.SYS_PRCTL, unix.PR_SET_NAME, uintptr(unsafe.Pointer(&name)), 0, 0, 0, 0)
	// Only the lock proves the death. After an error, the parent may be alive.
	if _, _, errno = syscall.RawSyscall6(unix.SYS_FUTEX, uintptr(unsafe.Pointer(lock)), futexLockPI, 0, 0, 0, 0); errno == 0 {
		syscall.RawSyscall6(unix.SYS_CLOSE_RANGE, 0, math.MaxUint32, 0, 0, 0, 0)
	}
	for {
		syscall.RawSyscall6(unix.SYS_EXIT_GROUP, 0, 0, 0, 0, 0, 0)
	}
}
