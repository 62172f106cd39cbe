package diskmgr

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// Kernel returns an id that all processes on this kernel share until it stops, or "".
func Kernel() string { return probe.Kernel(os.DirFS("/")) }

// DrivesOf returns the kernel's names of the drives that a device, a directory or a file is on. The disk file of a
// directory need not exist. The result is empty if the path does not respond.
func DrivesOf(path string) []string {
	drives, _ := timedpath.Look(path, drivesOf)
	return drives
}

func drivesOf(path string) ([]string, error) {
	real, err := filepath.EvalSymlinks(path)
	if os.IsNotExist(err) && InDirectory(path) {
		real, err = filepath.EvalSymlinks(filepath.Dir(path))
	}
	if err == nil {
		real, err = filepath.Abs(real)
	}
	var info unix.Stat_t
	if err == nil {
		err = unix.Stat(real, &info)
	}
	if err != nil {
		return nil, err
	}
	root := os.DirFS("/")
	if info.Mode&unix.S_IFMT == unix.S_IFBLK {
		return probe.DrivesOfDevice(root, fmt.Sprintf("%d:%d", unix.Major(info.Rdev), unix.Minor(info.Rdev))), nil
	}
	m, err := probe.MountOf(root, real)
	if err != nil {
		return nil, err
	}
	return probe.DrivesOfMount(root, m), nil
}

// OnSameDrive returns those of the other paths that share a drive with this one. Such disks would fail together.
func OnSameDrive(path string, others []string) []string {
	own := DrivesOf(path)
	return slices.DeleteFunc(slices.Clone(others), func(other string) bool {
		return !slices.ContainsFunc(DrivesOf(other), func(drive string) bool { return slices.Contains(own, drive) })
	})
}
