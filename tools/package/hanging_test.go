//go:build integration

package main

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// says waits until the log has a text that often.
func (c *container) says(text string, times int) *container {
	c.t.Helper()
	for limit := time.After(waitMax); strings.Count(c.log(), text) < times; {
		select {
		case <-c.ended:
			c.t.Fatal("the container has ended")
		case <-limit:
			c.t.Fatalf("the log lacks %q", text)
		case <-time.After(100 * time.Millisecond):
		}
	}
	return c
}

// killWithStuckThread stops a thread at its exit. It then keeps the descriptors and the PID namespace, as one that
// waits for a drive does. The caller's thread is the tracer.
func killWithStuckThread(t *testing.T, pid int) (letItEnd func()) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/task", pid))
	check(t, err)
	defer dir.Close()
	threads, err := dir.Readdirnames(2)
	check(t, err)
	thread, err := strconv.Atoi(threads[1]) // the runtime's monitor, so not the one that fd-release waits for
	check(t, err)
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(thread), 0, unix.PTRACE_O_TRACEEXIT, 0, 0); errno != 0 {
		t.Fatal("trace the thread:", errno)
	}
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	for status := unix.WaitStatus(0); status.TrapCause() != unix.PTRACE_EVENT_EXIT; {
		if _, err := unix.Wait4(thread, &status, unix.WALL, nil); err != unix.EINTR {
			check(t, err)
		}
	}
	return sync.OnceFunc(func() { check(t, unix.PtraceDetach(thread)) })
}

func withAStuckThreadAsMinIO(t *testing.T, bundle string) {
	withAStuckThread(t, asMinIO(t, bundle, "server /data", "MINIO_DEFAULT_BUCKETS=photos").with(rootKey("ADMIN", rootSecret)...))
}

// withAStuckThread replaces the services after a crash and after a stop, and then the container.
func withAStuckThread(t *testing.T, s store) {
	const served = "S3 is served"
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	s = s.with("ASHLAR_PROBE_LISTEN=127.0.0.1:7300")
	works := func(c *container) {
		t.Helper()
		get(t, c.healthy().s3("ADMIN", rootSecret))
		putSmall(t, c.s3("ADMIN", rootSecret), "photos")
		contains(t, c.request("GET", "http://127.0.0.1:7300/live"), "200 ")
		contains(t, c.request("GET", "http://127.0.0.1:7300/ready"), "200 ")
	}
	c := s.run(t).says(served, 1)
	check(t, syscall.Kill(c.pid(), syscall.SIGHUP)) // it only reloads files
	put(t, c.s3("ADMIN", rootSecret))
	check(t, syscall.Kill(c.services(), syscall.SIGKILL))
	c.exits(137, "SIGKILL") // without a stuck thread, the restart policy applies

	c = s.run(t).says(served, 1)
	letItEnd := killWithStuckThread(t, c.services())
	defer letItEnd()
	works(c.says(served, 2))
	check(t, syscall.Kill(c.services(), syscall.SIGTERM))
	works(c.says(served, 3))

	check(t, syscall.Kill(c.pid(), syscall.SIGTERM))
	c.says("cannot end until a hanging drive responds", 1)
	next := s.run(t).says(served, 1)
	works(next)
	select {
	case <-c.ended:
		t.Error("the first container has ended, although the manual says that it cannot")
	default:
	}
	letItEnd()
	c.exits(1, "Stopped.")
	next.stop()
}
