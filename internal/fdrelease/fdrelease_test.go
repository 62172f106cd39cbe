package fdrelease

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const fileVariable, releaseVariable = "FDRELEASE_TEST_FILE", "FDRELEASE_TEST_RELEASE"

func TestMain(m *testing.M) {
	if path := os.Getenv(fileVariable); path != "" {
		fmt.Fprintln(os.Stderr, holdUntilKilled(path))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// holdUntilKilled locks a file and listens. It prints the address, and a thread that the test may stop.
func holdUntilKilled(path string) error {
	if os.Getenv(releaseVariable) == "true" {
		if err := AtDeath(); err != nil {
			return err
		}
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer listener.Close()
	if _, err := lockFile(path); err != nil {
		return err
	}
	runtime.LockOSThread()
	fmt.Println(listener.Addr(), unix.Gettid())
	_, err = os.Stdin.Read(make([]byte, 1))
	return err
}

// lockFile takes both kinds of lock: a disk file has the first, and a Pebble store the second.
func lockFile(path string) (fd int, err error) {
	if fd, err = unix.Open(path, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o600); err != nil {
		return 0, err
	}
	err = errors.Join(unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB), unix.FcntlFlock(uintptr(fd), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK}))
	if err != nil {
		unix.Close(fd)
	}
	return fd, err
}

func isFree(path, address string) (file, port bool) {
	fd, err := lockFile(path)
	if file = err == nil; file {
		unix.Close(fd)
	}
	listener, err := net.Listen("tcp", address)
	if port = err == nil; port {
		listener.Close()
	}
	return file, port
}

// A tracer can stop a thread at its exit even after SIGKILL. It then keeps the descriptors, as one that waits for
// a drive does.
func TestADeadProcessWithAStuckThreadHoldsNothing(t *testing.T) {
	for _, release := range []bool{false, true} {
		t.Run(fmt.Sprint("release=", release), func(t *testing.T) {
			runtime.LockOSThread() // the tracer is a thread
			defer runtime.UnlockOSThread()
			path := filepath.Join(t.TempDir(), "disk")
			cmd := exec.Command(os.Args[0])
			cmd.Env, cmd.Stderr = append(os.Environ(), fileVariable+"="+path, fmt.Sprint(releaseVariable, "=", release)), os.Stderr
			_, inErr := cmd.StdinPipe()
			out, outErr := cmd.StdoutPipe()
			check(t, errors.Join(inErr, outErr, cmd.Start()))
			defer cmd.Wait()
			defer cmd.Process.Kill()
			var address string
			var thread int
			_, err := fmt.Fscan(out, &address, &thread)
			check(t, err)
			if file, port := isFree(path, address); file || port {
				t.Fatalf("while the process lives, the file is free: %v, and the port: %v", file, port)
			}
			defer killWithStuckThread(t, cmd.Process, thread)()
			file, port := isFree(path, address)
			for end := time.Now().Add(time.Minute); release && !(file && port) && time.Now().Before(end); file, port = isFree(path, address) {
				time.Sleep(10 * time.Millisecond)
			}
			if file != release || port != release {
				t.Errorf("after its death, the file is free: %v, and the port: %v", file, port)
			}
		})
	}
}

func killWithStuckThread(t *testing.T, p *os.Process, thread int) (letItEnd func()) {
	if _, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_SEIZE, uintptr(thread), 0, unix.PTRACE_O_TRACEEXIT, 0, 0); errno != 0 {
		t.Fatal("trace the thread:", errno)
	}
	check(t, p.Kill())
	var status unix.WaitStatus
	for status.TrapCause() != unix.PTRACE_EVENT_EXIT { // a signal of the runtime may stop it first
		if _, err := unix.Wait4(thread, &status, unix.WALL, nil); err != unix.EINTR {
			check(t, err)
		}
	}
	return func() { check(t, unix.PtraceDetach(thread)) }
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
