package segmenttest

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"ashlar"
)

const (
	memoryRoot     = "/dev/shm"
	memoryBytesMin = 4 * ashlar.GiB
)

// MemoryDir is like t.TempDir, for files whose flushes are not under test, such as an index. It is on
// a tmpfs if one has enough free space and accepts direct I/O. A benchmark's stays on the disk.
func MemoryDir(t testing.TB) string {
	t.Helper()
	if _, measures := t.(*testing.B); measures || !memoryIsUsable() {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memoryRoot, "ashlar-files-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func memoryIsUsable() bool {
	fd, err := unix.Open(memoryRoot, unix.O_TMPFILE|unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	var fs unix.Statfs_t
	return unix.Fstatfs(fd, &fs) == nil && fs.Bavail*uint64(fs.Bsize) >= memoryBytesMin
}
