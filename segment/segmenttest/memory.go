package segmenttest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

const (
	memoryRoot, memoryPattern = "/dev/shm", "ashlar-test-*"
	// abandonedAfter is far beyond the time of any package or campaign.
	abandonedAfter = 6 * time.Hour
)

// MemoryDir is like t.TempDir, for files whose flushes are not under test, such as an index. It is on
// a tmpfs if possible. A benchmark's stays on the disk.
func MemoryDir(t testing.TB) string {
	t.Helper()
	if _, measures := t.(*testing.B); !measures {
		if dir, ok := MakeMemoryDir(4 * ashlar.GiB); ok {
			t.Cleanup(func() { os.RemoveAll(dir) })
			return dir
		}
	}
	return t.TempDir()
}

// MakeMemoryDir makes a directory on a tmpfs, if that has so many bytes free and accepts direct I/O.
// Before Linux 6.6 it does not, and disks would take another code path.
func MakeMemoryDir(bytes uint64) (dir string, ok bool) {
	removeAbandoned()
	fd, err := unix.Open(memoryRoot, unix.O_TMPFILE|unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0o600)
	if err != nil || unix.Close(fd) != nil || freeMemoryBytes() < bytes {
		return "", false
	}
	dir, err = os.MkdirTemp(memoryRoot, memoryPattern)
	return dir, err == nil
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
	var fs unix.Statfs_t
	if _, err := fmt.Sscan(rest, &availableKiB); err != nil || unix.Statfs(memoryRoot, &fs) != nil {
		return 0
	}
	return min(availableKiB*ashlar.KiB, fs.Bavail*uint64(fs.Bsize))
}
