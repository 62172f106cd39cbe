package blockdev

import (
	"crypto/rand"
	"errors"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

const (
	zfsMagic    = 0x2fc12fc1
	extentBytes = 1 << 20
)

// Occupy extends a file from one size to another, so that it takes that space of its file system.
// After an error the file may have any size between.
func Occupy(file *os.File, from, to int64) error {
	err := control(file, func(fd int) error {
		var about unix.Statfs_t
		if unix.Fstatfs(fd, &about) == nil && about.Type == zfsMagic {
			return unix.EOPNOTSUPP // its fallocate succeeds, and reserves nothing
		}
		// In steps: Btrfs frees an extent only when all of it is truncated.
		for ; from < to; from += extentBytes {
			if err := unix.Fallocate(fd, 0, from, min(to-from, extentBytes)); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, unix.EOPNOTSUPP) {
		_, err = io.CopyN(io.NewOffsetWriter(file, from), rand.Reader, to-from) // zeros would be compressed
	}
	return err
}
