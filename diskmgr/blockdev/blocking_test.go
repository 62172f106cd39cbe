package blockdev

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

func memoryEngine(t *testing.T) *pread {
	fd, err := unix.MemfdCreate("disk", unix.MFD_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	file := os.NewFile(uintptr(fd), "disk")
	t.Cleanup(func() { file.Close() })
	return &pread{file: file}
}

// Calls on a file in memory end before the runtime would take the processor away. So a waiting
// goroutine runs meanwhile only if the call hands the processor over.
func TestWritesAndFlushesReleaseTheProcessor(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	e := memoryEngine(t)
	for name, call := range map[string]func() error{
		"write": func() error { _, err := e.writeAt([]byte{1}, 0); return err },
		"flush": e.flush,
	} {
		const calls = 200
		released := 0
		for range calls {
			e.writes.quick.Store(false)
			e.flushes.quick.Store(false)
			ran := make(chan struct{}, 1)
			go func() { ran <- struct{}{} }()
			if err := call(); err != nil {
				t.Fatal(err)
			}
			released += len(ran)
			<-ran
		}
		if released < calls/2 {
			t.Errorf("%s: another goroutine ran during %d of %d calls", name, released, calls)
		}
	}
}

func TestBlockingFollowsTheLastCall(t *testing.T) {
	var b blocking
	for try := 0; !b.quick.Load(); try++ {
		if pid, err := b.call(unix.SYS_GETPID, 0, 0, 0, 0); err != nil || pid != os.Getpid() || try == 100 {
			t.Fatalf("call %d is not quick, or wrong: %d, %v", try, pid, err)
		}
	}
	pause := unix.NsecToTimespec(int64(10 * quickCall))
	var err error = unix.EINTR
	for err == unix.EINTR {
		_, err = b.call(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&pause)), 0, 0, 0)
	}
	if err != nil || b.quick.Load() {
		t.Errorf("a call that sleeps counts as quick: %v", err)
	}
}

func TestWriteAtLargeOffsetAndAfterClose(t *testing.T) {
	const off = 20<<40 + 4096
	e, want := memoryEngine(t), []byte("far behind 4 GiB")
	got := make([]byte, len(want))
	if n, err := e.writeAt(want, off); n != len(want) || err != nil {
		t.Fatalf("wrote %d bytes: %v", n, err)
	}
	if _, err := e.readAt(got, off); err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %q: %v", got, err)
	}
	e.file.Close()
	if _, err := e.writeAt(want, 0); !errors.Is(err, os.ErrClosed) {
		t.Errorf("after close: %v", err)
	}
}
