package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// suite is the release of Debian that the servers run, packages what they have besides its
// essential ones: systemd, what an administrator uses for Ashlar, and a balancer.
const (
	suite    = "bookworm"
	packages = "systemd-sysv,udev,dbus,openssl,smartmontools,haproxy"
)

// makeRoot makes it in memory first, as dpkg syncs every file. What is mounted for that ends with
// the command.
const makeRoot = `memory="$0/memory"
mkdir "$memory"
mount -t tmpfs tmpfs "$memory"
mmdebstrap --mode=root --variant=minbase --include="$1" "$2" "$memory"
cp -a "$memory/." "$0"
umount "$memory"
rmdir "$memory"`

// rootFS returns the root file system in the cache folder, and makes it if there is none.
func rootFS(ctx context.Context, cache, packages string) (string, error) {
	root := filepath.Join(cache, fmt.Sprintf("%s-%08x", suite, crc32.ChecksumIEEE([]byte(packages))))
	return root, once(root, func(making string) error {
		cmd := exec.CommandContext(ctx, "unshare", "--mount", "bash", "-ec", makeRoot, making, packages, suite)
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("mmdebstrap: %w\n%s", err, lastLines(string(out), 10))
		}
		return nil
	})
}

// once creates a folder of the cache unless it exists. A failure leaves no partial folder.
func once(folder string, make func(making string) error) error {
	if _, err := os.Stat(folder); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(folder), 0o755); err != nil {
		return err
	}
	making, err := os.MkdirTemp(filepath.Dir(folder), "making-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(making)
	fmt.Printf("making %s, once\n", folder)
	if err := make(making); err != nil {
		return err
	}
	if err := os.Chmod(making, 0o755); err != nil {
		return err
	}
	if err := os.Rename(making, folder); !errors.Is(err, fs.ErrExist) { // another run may have made it
		return err
	}
	return nil
}

// cgroupRoot is where this machine has the second version of control groups.
func cgroupRoot() (string, error) {
	for _, dir := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/unified"} {
		var s unix.Statfs_t
		if err := unix.Statfs(dir, &s); err == nil && s.Type == unix.CGROUP2_SUPER_MAGIC {
			return dir, nil
		}
	}
	return "", errors.New("this machine has no cgroup2 file system in /sys/fs/cgroup")
}

// removeGroup removes the group and those that the servers made in it. Their processes have
// ended, but the kernel may not have released them all yet.
func removeGroup(group string) error {
	for until := time.Now().Add(10 * time.Second); ; time.Sleep(50 * time.Millisecond) {
		var groups []string
		err := filepath.WalkDir(group, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				groups = append(groups, path)
			}
			return err
		})
		for i := len(groups) - 1; i >= 0 && err == nil; i-- {
			err = os.Remove(groups[i])
		}
		if err == nil || time.Now().After(until) {
			return err
		}
	}
}
