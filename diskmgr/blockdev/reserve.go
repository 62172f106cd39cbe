package blockdev

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	zfsMagic    = 0x2fc12fc1
	extentBytes = 1 << 20
)

// Occupy extends a file from one size to another, so that it takes that space of its file system.
// After an error the file may have any size between.
func Occupy(file *os.File, from, to int64) error { return occupy(file, 0, from, to) }

// Reserve is Occupy for a file without content. Where the file system allows it, the space lies beyond the end
// of the file, so that backups do not copy it.
func Reserve(file *os.File, from, to int64) error {
	return occupy(file, unix.FALLOC_FL_KEEP_SIZE, from, to)
}

// Reserved returns how much space such a file holds.
func Reserved(info fs.FileInfo) int64 {
	allocated := info.Sys().(*syscall.Stat_t).Blocks * 512
	switch {
	case allocated < info.Size()/2: // a sparse copy
		return 0
	case allocated < info.Size()+info.Size()/64: // the file system counts its own records too
		return info.Size()
	}
	return allocated
}

// Release frees the space of such a file beyond keep bytes, and makes that its length.
func Release(file *os.File, keep int64) error {
	if err := file.Truncate(keep + 1); err != nil { // only a file that gets shorter loses what lies beyond its end
		return err
	}
	return file.Truncate(keep)
}

func occupy(file *os.File, mode uint32, from, to int64) error {
	err := control(file, func(fd int) error {
		var about unix.Statfs_t
		if unix.Fstatfs(fd, &about) == nil && about.Type == zfsMagic {
			return unix.EOPNOTSUPP // its fallocate succeeds, and reserves nothing
		}
		// In steps: Btrfs frees an extent only when all of it is truncated.
		for ; from < to; from += extentBytes {
			if err := unix.Fallocate(fd, mode, from, min(to-from, extentBytes)); err != nil {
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
