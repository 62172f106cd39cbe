package devtest

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar"
)

const (
	memoryRoot, memoryPattern = "/dev/shm", "ashlar-test-*"
	// memoryBytesMin has room for the files and processes of two packages.
	memoryBytesMin = 12 * ashlar.GiB
	// abandonedAfter is far beyond the time of any package.
	abandonedAfter = time.Hour
)

// IsCampaign reports whether the command line has a flag of the package's own, such as a duration.
func IsCampaign() (is bool) {
	flag.Visit(func(f *flag.Flag) { is = is || !strings.HasPrefix(f.Name, "test.") })
	return is
}

// useMemory puts the directories of t.TempDir on a tmpfs if there is room, because dozens of services
// otherwise wait for each other's flushes. Campaigns and measurements stay on the disk.
func useMemory() (remove func()) {
	left, _ := filepath.Glob(filepath.Join(memoryRoot, memoryPattern)) // by tests that were killed
	for _, path := range left {
		if info, err := os.Lstat(path); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			os.RemoveAll(path)
		}
	}
	if os.Getenv("GOTMPDIR") != "" || IsCampaign() || freeMemoryBytes() < memoryBytesMin {
		return func() {}
	}
	path, err := os.MkdirTemp(memoryRoot, memoryPattern)
	if err != nil {
		return func() {}
	}
	if acceptsDirectIO(path) {
		os.Setenv("GOTMPDIR", path)
	}
	return func() { os.RemoveAll(path) }
}

// acceptsDirectIO is false for a tmpfs before Linux 6.6, where disks would take another code path.
func acceptsDirectIO(dir string) bool {
	f, err := os.OpenFile(filepath.Join(dir, "probe"), os.O_CREATE|os.O_WRONLY|unix.O_DIRECT, 0o600)
	return err == nil && f.Close() == nil
}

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
