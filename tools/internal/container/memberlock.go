package container

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"ashlar"
)

// unlockMemberStore replaces the placement member's store by a copy if a dead process still has its lock. That
// file is mapped into memory, and a mapping keeps an flock although fd-release has closed the descriptor.
// The caller holds the volume.
func (c *container) unlockMemberStore() error {
	for _, path := range c.filesNamed("db") {
		// A member that lives also locks its log, which is not mapped.
		logs, _ := filepath.Glob(filepath.Join(path, "../../wal/*.wal")) // paths have no wildcards
		if len(logs) == 0 || !isLocked(path) || slices.ContainsFunc(logs, mayHaveRecordLock) {
			continue
		}
		err := ashlar.ReplaceFile(path, 0o600, func(target *os.File) error {
			source, err := os.Open(path)
			if err != nil {
				return err
			}
			defer source.Close()
			_, err = io.Copy(target, source)
			return err
		})
		if err != nil {
			return fmt.Errorf("a dead process has the lock of %s, and the file cannot be replaced by a copy: %w", path, err)
		}
	}
	return nil
}

// mayHaveRecordLock is false only if nobody has locked the file with fcntl.
func mayHaveRecordLock(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return true
	}
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK
}
