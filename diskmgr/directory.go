package diskmgr

// A directory is a disk through one file in it, which holds a device. Only Directory.Create makes that
// file, so a mount point without its file system is a missing disk. A new file is packed. A sparse one, which
// is as long as its device, stays so until Directory.Convert, because version 5 reads no other.

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/internal/packed"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
)

// The files of a directory that is a disk. The second holds no data: see Space.
const (
	DiskFile    = "ashlar.disk"
	ReserveFile = "ashlar.reserve"
)

const (
	directoryBytesMin = ashlar.GiB
	directoryBytesMax = 128 * ashlar.TiB
	ext4FileBytesMax  = 16*ashlar.TiB - ashlar.GiB
	// directorySegmentMin holds several entire stripes, however small the disk begins.
	directorySegmentMin = 64 * ashlar.MiB
)

// Causes in the errors of Directory.Check that a caller may work around.
var (
	ErrNoFlush = errors.New("its file system does not flush, so a power cut would lose acknowledged objects")
	ErrNoHoles = errors.New("its file system cannot free parts of a file, so deletes would give no space back")
)

// FileOf returns the disk file of a directory, whether that file exists or not, and any other path as it is.
func FileOf(path string) string {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return filepath.Join(path, DiskFile)
	}
	return path
}

// InDirectory reports whether a path names the disk file of a directory.
func InDirectory(path string) bool { return filepath.Base(path) == DiskFile }

// Directory is a directory that is a disk, or may become one.
type Directory struct {
	// Path is absolute and has no links.
	Path  string
	Mount probe.Mount
	// Bytes and FreeBytes are those of the file system.
	Bytes, FreeBytes int64
}

// StatDirectory looks at a directory and changes nothing. Kind Invalid.
func StatDirectory(path string) (d Directory, err error) {
	var about unix.Statfs_t
	if d.Path, err = filepath.Abs(path); err == nil {
		d.Path, err = filepath.EvalSymlinks(d.Path)
	}
	if err == nil {
		err = unix.Statfs(d.Path+"/", &about)
	}
	if err == nil {
		d.Mount, err = probe.MountOf(os.DirFS("/"), d.Path)
	}
	if err != nil {
		return d, ashlar.E("diskmgr: directory", path, ashlar.Invalid, err)
	}
	d.Bytes, d.FreeBytes = sizesOf(&about)
	return d, nil
}

// sizesOf limits the sizes, because elastic file systems report 8 EiB.
func sizesOf(about *unix.Statfs_t) (bytes, free int64) {
	block := max(1, uint64(about.Frsize))
	return int64(min(about.Blocks, directoryBytesMax/block) * block), int64(min(about.Bavail, directoryBytesMax/block) * block)
}

// File is the path of the disk file.
func (d Directory) File() string { return filepath.Join(d.Path, DiskFile) }

func (d Directory) reject(kind ashlar.Kind, format string, args ...any) error {
	return ashlar.E("diskmgr", "", kind, fmt.Errorf("%s: %w", d.Path, fmt.Errorf(format, args...)))
}

// Sibling returns another directory on the same file system whose disk file is among the paths,
// or "". Two such disks would fail together.
func (d Directory) Sibling(paths []string) string {
	for _, path := range paths {
		if !InDirectory(path) {
			continue
		}
		if o, err := StatDirectory(filepath.Dir(path)); err == nil && o.Path != d.Path && o.Mount.Domain == d.Mount.Domain {
			return o.Path
		}
	}
	return ""
}

// Check rejects a file system that cannot hold a disk, with kind Denied. It tries what a disk
// needs on a temporary file. With acceptNoFlush, one that is known to skip flushes passes.
func (d Directory) Check(acceptNoFlush bool) error {
	if slices.Contains([]string{"tmpfs", "ramfs"}, d.Mount.Type) && !acceptNoFlush {
		return d.reject(ashlar.Denied, "%w: %s is in memory", ErrNoFlush, d.Mount.Type)
	}
	for _, option := range d.Mount.Options {
		switch option {
		case "nobarrier", "barrier=0", "fsync_mode=nobarrier", "volatile", "fsync=volatile", "nostrictsync":
			if !acceptNoFlush {
				return d.reject(ashlar.Denied, "%w: mount it without %s", ErrNoFlush, option)
			}
		case "nolock", "local_lock=all", "local_lock=flock", "nobrl":
			return d.reject(ashlar.Denied, "its file system does not lock files against other machines: mount it without %s", option)
		}
	}
	if need := keptFree(d.Bytes) + directorySegmentMin; d.FreeBytes < need {
		return d.reject(ashlar.Denied, "its file system has %s free, and a disk needs %s", ashlar.FormatSize(d.FreeBytes), ashlar.FormatSize(need))
	}
	file, err := os.CreateTemp(d.Path, ".ashlar-check-")
	if err == nil {
		err = errors.Join(tryFile(file), file.Close(), os.Remove(file.Name()))
	}
	if err != nil {
		return d.reject(ashlar.Denied, "%w", err)
	}
	return nil
}

func tryFile(file *os.File) error {
	if _, err := file.Write(make([]byte, blockdev.BlockBytesMin)); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(file.Fd())); err != nil {
		return fmt.Errorf("its file system cannot flush: %w", err)
	}
	if err := tryDirect(file.Name()); err != nil {
		return err
	}
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return fmt.Errorf("its file system cannot lock files: %w", err)
	}
	second, err := os.OpenFile(file.Name(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer second.Close()
	if unix.Flock(int(second.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
		return errors.New("its file system cannot lock files: it granted one exclusive lock twice")
	}
	if err := unix.Fallocate(int(file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 0, blockdev.BlockBytesMin); err != nil {
		return fmt.Errorf("%w: %w", ErrNoHoles, err)
	}
	return nil
}

// tryDirect passes a file system that rejects O_DIRECT when a file is opened: the disk then does without.
func tryDirect(path string) error {
	file, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil
	}
	defer file.Close()
	if _, err := file.WriteAt(blockdev.Aligned(blockdev.BlockBytesMin), 0); errors.Is(err, unix.EINVAL) {
		return errors.New("its file system accepts direct I/O and then fails it. Use a local file system such as ext4 or XFS; with mergerfs, use its branches")
	}
	return nil
}

// FileBytes returns the size of the disk for a capacity. Zero means that of the file system. Kind Invalid.
func (d Directory) FileBytes(capacity int64) (int64, error) {
	limit := int64(directoryBytesMax)
	if d.Mount.Type == "ext4" {
		limit = ext4FileBytesMax
	}
	if capacity == 0 {
		capacity = min(max(d.Bytes, directoryBytesMin), limit)
	}
	if capacity < directoryBytesMin || capacity > limit {
		return 0, d.reject(ashlar.Invalid, "the capacity must be from %s to %s", ashlar.ExactSize(directoryBytesMin), ashlar.ExactSize(limit))
	}
	return capacity - capacity%ashlar.MiB, nil
}

// Create makes a blank disk file, which is then claimed like a device. One that exists stays as
// it is. The directory has passed Check.
func (d Directory) Create(capacity int64) error {
	bytes, err := d.FileBytes(capacity)
	if err != nil {
		return err
	}
	if info, err := os.Stat(d.File()); err == nil && info.Size() > 0 {
		return nil
	}
	// An empty file carries the lock, and is replaced by the complete one.
	file, err := os.OpenFile(d.File(), os.O_WRONLY|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return d.reject(ashlar.Denied, "%w", err)
	}
	defer file.Close()
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return d.reject(ashlar.Busy, "another command is creating its disk: %w", err)
	}
	if info, err := os.Stat(d.File()); err != nil || info.Size() > 0 {
		return err
	}
	if err := d.removeUnfinished(); err != nil {
		return err
	}
	return ashlar.WriteFile(d.File(), packed.Empty(bytes), 0o600)
}

// removeUnfinished removes the file of a creation or a conversion that was killed. The disk file must be locked.
func (d Directory) removeUnfinished() error {
	names, _ := fs.Glob(os.DirFS(d.Path), ".new-"+DiskFile+"-*") // the pattern is valid
	for _, name := range names {
		if err := os.Remove(filepath.Join(d.Path, name)); err != nil {
			return err
		}
	}
	return nil
}

// Grow enlarges the disk, also while it is in use, and returns its sizes. The next Open adds
// the space. Kinds: NotFound, Invalid, Denied (the capacity is less than the size).
func (d Directory) Grow(capacity int64) (before, after int64, err error) {
	if after, err = d.FileBytes(capacity); err != nil {
		return 0, 0, err
	}
	device, err := d.openComplete(blockdev.OpenReadOnly)
	if err != nil {
		return 0, 0, err
	}
	defer device.Close()
	switch before = device.Bytes(); {
	case capacity != 0 && after < before:
		return before, before, d.reject(ashlar.Denied, "the disk has %s, and cannot shrink", ashlar.FormatSize(before))
	case after == before || capacity == 0 && after < before+before/50: // the size of a ZFS dataset varies
		return before, before, nil
	}
	return before, after, blockdev.Grow(d.File(), after)
}

// openComplete rejects a file that was cut off, which would look complete after a growth or a conversion.
func (d Directory) openComplete(open func(string) (*blockdev.Device, error)) (*blockdev.Device, error) {
	device, err := open(d.File())
	if ashlar.Is(err, ashlar.NotFound) {
		return nil, missingFile(d.File())
	} else if err != nil {
		return nil, err
	}
	if err := checkComplete(device); err != nil {
		device.Close()
		return nil, ashlar.E("diskmgr", d.File(), ashlar.Invalid, err)
	}
	return device, nil
}

// checkComplete compares a directory's device with its label. A packed file checks its length itself.
func checkComplete(device blockdev.IO) error {
	if l, err := label.ReadAny(device, 0); err == nil && device.Bytes() < l.Geometry.Device {
		return packed.CutOff{Bytes: device.Bytes(), WantBytes: l.Geometry.Device}
	}
	return nil
}

func missingFile(path string) error {
	return ashlar.E("diskmgr", "", ashlar.NotFound, fmt.Errorf(
		"%s has no %s: mount its file system, or make it a new disk with `ashlar disk claim`", filepath.Dir(path), DiskFile))
}
