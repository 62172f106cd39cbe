// Package harddisks provides modelled hard disks to any server that is to be measured.
//
//	server ──► [ext4] ──► /dev/loopN ──► FUSE file ──► blockdev.HardDisk, and a sparse file
//
// The disks are scratch space: their files have no names, and a flush takes its time but does
// not reach the real disk. Loop devices clear themselves and the FUSE mount is detached at once,
// so a process that is killed leaves only the ext4 mounts. A benchmark reads the counters and
// prepares a measurement through a socket; package devices is its client.
package harddisks

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr/blockdev"
)

const blockBytes = 4096

// Options say which disks to make.
type Options struct {
	// Dir must be empty or missing. It gets d01, d02 and so on: links to the devices or,
	// with Ext4, their mount points. Its file system holds the data.
	Dir   string
	Count int
	Bytes int64
	Ext4  bool
}

// Set is the disks of one server.
type Set struct {
	Options
	disks []*disk
	undo  []func() error
}

type disk struct {
	model  blockdev.HardDisk
	data   *os.File
	path   string // in Dir
	device string
	loop   *os.File // keeps the device attached
}

// Start makes the disks. It needs root.
func Start(ctx context.Context, o Options) (*Set, error) {
	if o.Count < 1 || o.Count > 99 || o.Bytes < 64<<20 || o.Bytes%blockBytes != 0 {
		return nil, fmt.Errorf("%d disks of %d bytes: want 1 to 99 disks of at least 64 MiB, a multiple of 4 KiB", o.Count, o.Bytes)
	}
	if os.Geteuid() != 0 {
		return nil, errors.New("loop devices need root; `ashlar dev --hard-disks` does not")
	}
	if entries, _ := os.ReadDir(o.Dir); len(entries) > 0 {
		return nil, fmt.Errorf("%s is not empty: choose another directory", o.Dir)
	}
	s := &Set{Options: o}
	if err := s.start(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func (s *Set) start(ctx context.Context) error {
	if err := os.MkdirAll(s.Dir, 0o755); err != nil {
		return err
	}
	for i := range s.Count {
		data, err := os.CreateTemp(s.Dir, "data")
		if err != nil {
			return err
		}
		s.undo = append(s.undo, data.Close)
		if err := errors.Join(os.Remove(data.Name()), data.Truncate(s.Bytes)); err != nil {
			return err
		}
		s.disks = append(s.disks, &disk{data: data, path: filepath.Join(s.Dir, fmt.Sprintf("d%02d", i+1))})
	}
	s.setUntimed(true)
	defer s.setUntimed(false)
	if err := s.attach(); err != nil {
		return err
	}
	for _, d := range s.disks {
		if err := s.present(ctx, d); err != nil {
			return err
		}
	}
	return s.serveControl()
}

// attach gives each disk a loop device.
func (s *Set) attach() (err error) {
	dir := filepath.Join(s.Dir, "fuse")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	defer os.Remove(dir)
	if err := mountFUSE(dir, s); err != nil {
		return fmt.Errorf("mount FUSE on %s: %w", dir, err)
	}
	defer func() { err = errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH)) }()
	for i, d := range s.disks {
		if d.loop, err = attachLoop(filepath.Join(dir, strconv.Itoa(i))); err != nil {
			return fmt.Errorf("attach a loop device: %w", err)
		}
		d.device = d.loop.Name()
		s.undo = append(s.undo, d.loop.Close)
		flag := filepath.Join("/sys/block", filepath.Base(d.device), "queue/rotational")
		was, err := os.ReadFile(flag)
		if err != nil {
			return err
		}
		if err := os.WriteFile(flag, []byte("1"), 0); err != nil {
			return err
		}
		s.undo = append(s.undo, func() error { return os.WriteFile(flag, was, 0) })
	}
	return nil
}

func attachLoop(file string) (*os.File, error) {
	backing, err := unix.Open(file, unix.O_RDWR|unix.O_CLOEXEC, 0) // os.Open would poll our own file system
	if err != nil {
		return nil, err
	}
	defer unix.Close(backing)
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(backing), Size: blockBytes}
	config.Info.Flags = unix.LO_FLAGS_DIRECT_IO | unix.LO_FLAGS_AUTOCLEAR
	for tries := 1; ; tries++ {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		loop, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(loop.Fd()), &config); err == nil {
			return loop, nil
		}
		loop.Close()
		if !errors.Is(err, unix.EBUSY) || tries == 100 { // busy: another program was faster
			return nil, err
		}
	}
}

// present makes the disk appear in the directory.
func (s *Set) present(ctx context.Context, d *disk) error {
	remove := func() error { return os.Remove(d.path) }
	if !s.Ext4 {
		if err := os.Symlink(d.device, d.path); err != nil {
			return err
		}
		s.undo = append(s.undo, remove)
		return nil
	}
	if out, err := exec.CommandContext(ctx, "mkfs.ext4", "-q", "-m0", "-E", "nodiscard,lazy_itable_init=1,lazy_journal_init=1", d.device).CombinedOutput(); err != nil {
		return fmt.Errorf("mkfs.ext4 %s: %w: %s", d.device, err, out)
	}
	if err := os.Mkdir(d.path, 0o755); err != nil {
		return err
	}
	s.undo = append(s.undo, remove)
	if err := unix.Mount(d.device, d.path, "ext4", unix.MS_NOATIME, "noinit_itable"); err != nil {
		return fmt.Errorf("mount %s: %w", d.device, err)
	}
	s.undo = append(s.undo, func() error { return unix.Unmount(d.path, unix.MNT_DETACH) })
	return os.Remove(filepath.Join(d.path, "lost+found"))
}

// Devices returns the paths of the block devices.
func (s *Set) Devices() (paths []string) {
	for _, d := range s.disks {
		paths = append(paths, d.device)
	}
	return paths
}

func (s *Set) setUntimed(untimed bool) {
	for _, d := range s.disks {
		d.model.SetUntimed(untimed)
	}
}

// evict writes back and drops the page cache of the disks and of the files on them.
func (s *Set) evict() error {
	for _, d := range s.disks {
		if s.Ext4 {
			if err := evictFiles(d.path); err != nil {
				return err
			}
		}
		if err := unix.Fadvise(int(d.loop.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			return err
		}
	}
	return nil
}

func evictFiles(dir string) error {
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := unix.Syncfs(int(root.Fd())); err != nil {
		return err
	}
	return filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.Type().IsRegular() {
			var fd int
			if fd, err = unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
				err = errors.Join(unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED), unix.Close(fd))
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // the server is running
			return nil
		}
		return err
	})
}

// Close removes the disks and their data. A server that still uses them gets I/O errors.
func (s *Set) Close() (err error) {
	s.setUntimed(true)
	for _, step := range slices.Backward(s.undo) {
		err = errors.Join(err, step())
	}
	s.undo = nil
	return err
}
