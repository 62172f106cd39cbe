// Package memorytest gives tests directories in memory.
//
// A flush on the machine's disk can stall for many seconds while other processes write. A test
// that does not check its flushes avoids that wait, and the timeouts that follow from it, on a tmpfs.
//
// Only tests and their rigs import this package.
package memorytest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

const (
	memoryRoot, memoryPattern = "/dev/shm", "ashlar-test-*"
	// freeBytesMin is what Dir requires of the tmpfs.
	freeBytesMin = 4 << 30
	// abandonedAfter is far beyond the time of any package or campaign.
	abandonedAfter = 6 * time.Hour
)

// Dir is like t.TempDir, for files whose flushes are not under test, such as an index. It is on
// a tmpfs if possible. A benchmark's stays on the disk.
func Dir(t testing.TB) string {
	t.Helper()
	if _, measures := t.(*testing.B); !measures {
		if dir, ok := MakeDir(freeBytesMin); ok {
			t.Cleanup(func() { os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}

// MakeDir makes a directory on a tmpfs, if that has so many bytes free and accepts direct I/O.
// Before Linux 6.6 it does not, and disks would take another code path.
func MakeDir(bytes uint64) (dir string, ok bool) {
	removeAbandoned()
	if freeMemoryBytes() < bytes || !acceptsDirectIO() {
		return "", false
	}
	dir, err := os.MkdirTemp(memoryRoot, memoryPattern)
	return dir, err == nil
}

func acceptsDirectIO() bool {
	const tmpFile = 0x400000 | syscall.O_DIRECTORY // O_TMPFILE, which package syscall lacks
	fd, err := syscall.Open(memoryRoot, tmpFile|syscall.O_RDWR|syscall.O_DIRECT|syscall.O_CLOEXEC, 0o600)
	return err == nil && syscall.Close(fd) == nil
}

// removeAbandoned cleans up after tests that were killed.
var removeAbandoned = sync.OnceFunc(func() {
	left, _ := filepath.Glob(filepath.Join(memoryRoot, memoryPattern))
	for _, path := range left {
		if info, err := os.Lstat(path); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.RemoveAll(path)
		}
	}
})

// freeMemoryBytes is what the tmpfs can take, 0 if that is unknown.
func freeMemoryBytes() uint64 {
	text, _ := os.ReadFile("/proc/meminfo")
	_, rest, _ := strings.Cut(string(text), "MemAvailable:")
	var availableKiB uint64
	var fs syscall.Statfs_t
	if _, err := fmt.Sscan(rest, &availableKiB); err != nil || syscall.Statfs(memoryRoot, &fs) != nil {
		return 0
	}
	return min(availableKiB*1024, fs.Bavail*uint64(fs.Bsize))
}
