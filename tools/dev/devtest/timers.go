package devtest

import (
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// timerSlack is how late the kernel may end a sleep. Most of an idle cluster's CPU time goes into waking
// its threads, and with this slack they wake less often.
const timerSlack = time.Millisecond

// coalesceTimers gives the slack to this process and its children. A thread inherits it when it is
// created, so the program starts again.
func coalesceTimers() error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	slack, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil || slack == 0 || slack >= int(timerSlack) { // a real-time thread has none
		return err
	}
	program, err := os.Executable()
	if err == nil {
		err = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0, 0, 0)
	}
	if err != nil {
		return err
	}
	return unix.Exec(program, os.Args, os.Environ())
}
