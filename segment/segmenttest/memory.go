package segmenttest

import (
	"testing"

	"ashlar/internal/memorytest"
)

// MemoryDir is like t.TempDir, for files whose flushes are not under test, such as an index. It is on
// a tmpfs if possible. A benchmark's stays on the disk.
func MemoryDir(t testing.TB) string {
	t.Helper()
	return memorytest.Dir(t)
}

// MakeMemoryDir makes a directory on a tmpfs, if that has so many bytes free and accepts direct I/O.
func MakeMemoryDir(bytes uint64) (dir string, ok bool) { return memorytest.MakeDir(bytes) }
