package main

import (
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"ashlar/diskmgr"
)

// diskBytes is the size of each disk. Claiming one writes all of it, into memory.
const diskBytes = 640 << 20

// disk is a loop device over a file.
type disk struct {
	path   string   // of the device, on this machine and on its server
	file   string   // below it
	hold   *os.File // the device: it is detached by its last close
	number int      // major and minor
}

// newDisk attaches a loop device. The kernel detaches it when this process and all others in
// our namespaces have ended.
func newDisk(dir string) (*disk, error) {
	file, err := os.CreateTemp(dir, "disk-")
	if err != nil {
		return nil, err
	}
	defer file.Close()
	if err := file.Truncate(diskBytes); err != nil {
		return nil, err
	}
	out, err := run("losetup", "--find", "--show", file.Name())
	if err != nil {
		return nil, err
	}
	d := &disk{path: strings.TrimSpace(out), file: file.Name()}
	if d.hold, err = os.Open(d.path); err != nil {
		return nil, err
	}
	if _, err := run("losetup", "--detach", d.path); err != nil { // put off until the last close
		return nil, err
	}
	var s unix.Stat_t
	err = unix.Fstat(int(d.hold.Fd()), &s)
	d.number = int(s.Rdev)
	return d, err
}

// die removes the storage behind the device, so that every request to it fails.
func (d *disk) die() error {
	if err := os.Truncate(d.file, 0); err != nil {
		return err
	}
	_, err := run("losetup", "--set-capacity", d.path)
	return err
}

// plug shows the disk to the server: with a node of its own, as the owner of this machine's
// node must not change.
func (s *server) plug(d *disk) error {
	node := s.path(d.path)
	if err := unix.Mknod(node, unix.S_IFBLK|0o600, d.number); err != nil {
		return err
	}
	go settle(node, s.path("/etc/group"), s.ended)
	return nil
}

// exchange pulls the disk in a bay, and plugs in a blank one.
func (s *server) exchange(bay int, dir string) error {
	if err := os.Remove(s.path(s.disks[bay].path)); err != nil {
		return err
	}
	fresh, err := newDisk(dir)
	if err != nil {
		return err
	}
	s.disks[bay] = fresh
	return s.plug(fresh)
}

var diskGroup = regexp.MustCompile(`(?m)^ashlar:[^:]*:(\d+):`)

// settle does for a disk what the udev rule of the package does on a real server, as
// containers have no udev: once it is claimed it belongs to the group ashlar.
func settle(node, groups string, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-time.After(200 * time.Millisecond):
		}
		text, err := os.ReadFile(groups)
		if err != nil {
			continue
		}
		properties, err := diskmgr.UdevProperties(node)
		group := diskGroup.FindSubmatch(text)
		if err != nil || len(properties) == 0 || group == nil {
			continue // not claimed yet, or the package is not installed
		}
		gid, _ := strconv.Atoi(string(group[1]))
		if os.Chown(node, 0, gid) == nil && os.Chmod(node, 0o660) == nil {
			return
		}
	}
}
