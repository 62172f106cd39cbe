package faultdisk

import (
	"errors"
	"syscall"

	"ashlar/diskmgr/blockdev"
)

// BackWith sends all further I/O of the loop device to another model of a drive, which has the same size.
// The disk's own medium and rules then have no effect.
func (d *Disk) BackWith(drive blockdev.IO) { d.backing.Store(&backing{drive}) }

// target serves the requests for a file.
type target interface {
	read(p []byte, off int64) syscall.Errno
	write(p []byte, off int64) syscall.Errno
	flush() syscall.Errno
	discard(off, length int64, mustZero bool) syscall.Errno
}

func (d *Disk) target() target {
	if b := d.backing.Load(); b != nil {
		return b
	}
	return d
}

// backing copies each request, because the buffers of FUSE are not aligned.
type backing struct{ drive blockdev.IO }

func (b *backing) read(p []byte, off int64) syscall.Errno {
	aligned := blockdev.Aligned(len(p))
	_, err := b.drive.ReadAt(aligned, off)
	copy(p, aligned)
	return errnoOf(err)
}

func (b *backing) write(p []byte, off int64) syscall.Errno {
	aligned := blockdev.Aligned(len(p))
	copy(aligned, p)
	_, err := b.drive.WriteAt(aligned, off)
	return errnoOf(err)
}

func (b *backing) flush() syscall.Errno { return errnoOf(b.drive.Flush()) }

func (b *backing) discard(off, length int64, mustZero bool) syscall.Errno {
	if mustZero {
		return b.write(make([]byte, length), off)
	}
	return errnoOf(b.drive.Discard(off, length))
}

func errnoOf(err error) syscall.Errno {
	if errno, ok := errors.AsType[syscall.Errno](err); ok || err == nil {
		return errno
	}
	return syscall.EIO
}
