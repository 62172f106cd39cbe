package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/internal/volumefault"
	"ashlar/placement"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/setup"
)

// Places in a container. The image links /etc/ashlar and /var/lib/ashlar to the volume, so that
// all commands find the configuration.
const (
	volumeDir       = "/data"
	volumeConfigDir = volumeDir + "/config"
	volumeStateDir  = volumeDir + "/state"
	volumeDiskDir   = volumeDir + "/disks"
	partialDiskFile = volumeDiskDir + "/partial"
	deviceDir       = "/dev/ashlar"
	directoriesDir  = "/disks"
)

var containerDisks = []string{deviceDir + "/*", volumeDiskDir + "/*.disk", directoriesDir + "/*"}

const (
	// diskBytesMin gives a disk segments that hold an entire stripe.
	diskBytesMin    = 3 * ashlar.GiB
	capacityDefault = 10 * ashlar.GiB
	// metadataReserve stays free on the volume when a disk file is created.
	metadataReserve = ashlar.GiB
)

// openVolume rejects a place where the data would not outlive the container.
func (c *container) openVolume() error {
	if target, _ := os.Readlink("/etc/ashlar"); target != volumeConfigDir {
		return invalid("this command runs in the container image only: on a server, use `ashlar setup`")
	}
	switch {
	case c.env.minio != nil:
		if err := c.placeOnMinIOPaths(); err != nil {
			return err
		}
	case !isOnVolume(volumeDir):
		return invalid("%s is not a volume, so the objects would be lost with the container: mount one, for example with -v ashlar:%[1]s", volumeDir)
	default:
		if err := c.checkNotMinIO(volumeDir); err != nil {
			return err
		}
	}
	var about unix.Statfs_t
	if err := unix.Statfs(c.home, &about); err != nil {
		return err
	}
	if about.Type == unix.TMPFS_MAGIC {
		c.Say("Warning: %s is in memory. All objects are lost when it is unmounted.", c.home)
	}
	for _, dir := range volumeFolders {
		if err := makeWritable(dir); err != nil {
			return err
		}
	}
	if err := c.checkReadable(); err != nil {
		return err
	}
	if err := placement.CheckDir(volumeStateDir); err != nil {
		return err
	}
	return setup.SyncDir(c.home)
}

// explainFault adds the remedy to an error of openVolume that comes from a faulty volume. A rejection keeps its own
// remedy, because an intact volume can return the same errors, for example if it cannot map files into memory.
func explainFault(err error) error {
	if !volumefault.Is(err) || ashlar.Is(err, ashlar.Invalid) || ashlar.Is(err, ashlar.Denied) {
		return err
	}
	return ashlar.E("setup", "", ashlar.Unavailable, fmt.Errorf("a volume has failed: %w. "+
		"Check the kernel log, then repair the file system or replace the drive, and start the container again", err))
}

// isOnVolume reports whether a path, which need not exist, is outside the container's own file system.
func isOnVolume(path string) bool {
	for ; path != "/"; path = filepath.Dir(path) {
		if isMountPoint(path) {
			return true
		}
	}
	return false
}

func isMountPoint(path string) bool {
	var dir, parent unix.Stat_t
	var mount unix.Statx_t
	_ = unix.Statx(unix.AT_FDCWD, path, 0, 0, &mount) // before Linux 5.8, the device tells
	return mount.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0 ||
		unix.Stat(path, &dir) == nil && unix.Stat(filepath.Dir(path), &parent) == nil && dir.Dev != parent.Dev
}

// makeWritable creates a folder of a volume, and says why the container cannot write to it.
func makeWritable(dir string) error {
	err := ashlar.MakeDir(dir, 0o700)
	if err == nil {
		err = unix.Access(dir, unix.R_OK|unix.W_OK|unix.X_OK)
	}
	switch {
	case errors.Is(err, unix.EROFS):
		return invalid("the volume at %s is read-only: mount it writable. "+
			"If it was mounted writable, check the kernel log, and repair the file system first", filepath.Dir(dir))
	case errors.Is(err, os.ErrPermission):
		return invalid("the user %d cannot write to %s: run `chown -R %[1]d:%[3]d` on the volume's directory, or run the container as its owner with --user. "+
			"The image's tag minio runs as root, as MinIO does. With SELinux, add :Z to the mount", os.Geteuid(), dir, os.Getegid())
	}
	return err
}

func (c *container) diskPatterns() []string { return slices.Concat(containerDisks, c.drives) }

func (c *container) examineDisks(ctx context.Context, cluster ashlar.ClusterID) ([]diskmgr.Found, error) {
	paths, _ := diskmgr.Places(c.diskPatterns())
	for i := range paths {
		paths[i] = drives.Resolve(paths[i])
	}
	return diskmgr.Examine(ctx, paths, cluster), ctx.Err()
}

// problem says why a device cannot be used.
func problem(f diskmgr.Found) string {
	var st unix.Stat_t
	if path := f.Device.Path; unix.Stat(path, &st) == nil && unix.Access(path, unix.R_OK|unix.W_OK) != nil {
		return fmt.Sprintf("the user %d cannot read and write %s: add its group with --group-add %d, which needs the mode 660", os.Geteuid(), path, st.Gid)
	}
	return f.Device.Path + ": " + cmp.Or(f.Why, "it is blank; `ashlar disk claim` adds it")
}

// chooseStorage prepares the first start. All devices must be usable, because the erasure code
// follows their number. Without devices and further volumes, the disk is on the container's volume.
func (c *container) chooseStorage(ctx context.Context) error {
	found, err := c.Devices(ctx, ashlar.ClusterID{})
	if err != nil {
		return err
	}
	c.Options.AcceptErasure = c.env.acceptErasure
	seen := map[uint64]string{}
	for _, f := range found {
		var st unix.Stat_t
		path := f.Device.Path
		switch err := unix.Stat(path, &st); {
		case f.State == diskmgr.Ours || f.State == diskmgr.Foreign:
			return denied("%s is a disk of a store whose configuration is not on this volume: mount that store's volume at %s. If it is lost, %s", path, volumeDir, seeRecover)
		case diskmgr.InDirectory(path) && (f.State == diskmgr.Blank || os.IsNotExist(err) || err == nil && st.Size == 0): // createInDirectories checks it
		case f.State != diskmgr.Blank || err != nil || unix.Access(path, unix.W_OK) != nil:
			return denied("%s. No device was changed", problem(f))
		case c.NeedsConsent(f) != "":
			return denied("%s %s, and may hold data. To overwrite it, add its path to ASHLAR_ACCEPT_ERASURE. No device was changed", path, c.NeedsConsent(f))
		case f.Device.Bytes < diskBytesMin:
			return invalid("%s is smaller than %s", path, ashlar.ExactSize(diskBytesMin))
		case st.Rdev != 0 && seen[st.Rdev] != "":
			return invalid("%s and %s are the same device", seen[st.Rdev], path)
		}
		seen[st.Rdev] = path
	}
	if c.env.code.Pieces() > max(1, len(found)) {
		return invalid("ASHLAR_CODE: %v needs %d devices in %s or volumes in %s", c.env.code, c.env.code.Pieces(), deviceDir, directoriesDir)
	}
	if dirs := append(mountedDirectories(), c.drives...); len(dirs) > 0 {
		return c.createInDirectories(dirs)
	}
	if devices, _ := filepath.Glob(deviceDir + "/*"); len(devices) > 0 {
		return c.checkNoCapacity()
	}
	if c.env.capacity == 0 && c.env.minio == nil { // a privileged container sees all devices
		others, _ := filepath.Glob("/dev/*")
		if i := slices.IndexFunc(others, setup.IsBlockDevice); i >= 0 {
			return invalid("only devices in %s are used: pass %s with --device %[2]s:%[1]s/1, or set ASHLAR_CAPACITY to store objects on the volume", deviceDir, others[i])
		}
	}
	for _, path := range []string{diskFile(1), diskmgr.FileOf(volumeDiskDir)} { // blank, of a start that was interrupted
		if err := os.Remove(path); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	if err := c.createInDirectories([]string{volumeDiskDir}); !errors.Is(err, diskmgr.ErrNoHoles) {
		return err
	}
	c.fileBytes = cmp.Or(c.env.capacity, max(diskBytesMin, min(capacityDefault, freeBytes()/2)))
	_, err = createDiskFile(1, c.fileBytes)
	return err
}

func (c *container) checkNoCapacity() error {
	if c.env.capacity != 0 {
		return invalid("ASHLAR_CAPACITY has no effect, because the objects are on the devices in %s: remove it", deviceDir)
	}
	return nil
}

func freeBytes() int64 {
	var about unix.Statfs_t
	_ = unix.Statfs(volumeDiskDir, &about) // openVolume has checked it
	return int64(about.Bavail) * int64(about.Bsize)
}

func diskFile(number int) string { return fmt.Sprintf("%s/%d.disk", volumeDiskDir, number) }

// createDiskFile is for volumes of earlier releases, and those that cannot free parts of a file.
// It allocates all its space, so that a full volume does not fail the disk.
func createDiskFile(number int, bytes int64) (setup.Disk, error) {
	d := setup.Disk{Path: diskFile(number), Bytes: bytes - bytes%ashlar.MiB}
	if bytes < diskBytesMin {
		return d, invalid("ASHLAR_CAPACITY must be at least %s, and must grow by at least as much", ashlar.ExactSize(diskBytesMin))
	}
	if setup.Exists(d.Path) {
		return d, denied("%s exists, but is not in %s: move it away", d.Path, setup.RecordFile)
	}
	if free := freeBytes(); free < d.Bytes+metadataReserve {
		return d, invalid("the volume has %s free, and needs %s for objects and %s for metadata: free some space, or lower ASHLAR_CAPACITY",
			ashlar.FormatSize(free), ashlar.FormatSize(d.Bytes), ashlar.FormatSize(metadataReserve))
	}
	if err := blockdev.Create(partialDiskFile, d.Bytes, false); err != nil {
		return d, fmt.Errorf("%w: the volume must be a local file system that supports fallocate", err)
	}
	defer os.Remove(partialDiskFile) // if the rename fails, the store needs the space back
	return d, ashlar.RenameFile(partialDiskFile, d.Path)
}

// checkStorage is for later starts. The store runs without some of its disks, but not without all.
func (c *container) checkStorage(ctx context.Context) error {
	c.releaseBallast()
	if c.env.code != (ashlar.Code{}) && c.env.code != c.Record.Plan.Large {
		c.Say("ASHLAR_CODE applies to the first start only. `ashlar class list` shows the erasure code, and `ashlar class set` changes it.")
	}
	found, err := c.Devices(ctx, c.Record.Plan.ID)
	if err != nil || !c.Record.Done {
		return err
	}
	if err := c.checkUsable(found); err != nil {
		return err
	}
	return c.growVolume(found)
}

// checkUsable warns of each disk that the store cannot use, and fails if none is left.
func (c *container) checkUsable(found []diskmgr.Found) error {
	usable := 0
	for _, f := range found {
		if f.State == diskmgr.Ours && unix.Access(f.Device.Path, unix.W_OK) == nil {
			usable++
		} else if c.Record.Unclaimed == nil {
			c.Say("Warning: %s.", problem(f))
		}
	}
	badFile := slices.IndexFunc(found, func(f diskmgr.Found) bool {
		return f.State == diskmgr.NotOurs && diskmgr.InDirectory(f.Device.Path) && setup.Exists(f.Device.Path)
	})
	if usable == 0 && badFile >= 0 {
		return denied("none of this store's disks is usable.\n%s", problem(found[badFile]))
	}
	if usable == 0 {
		return denied("none of this store's disks is usable in %s or %s: pass the same devices and volume as before", deviceDir, volumeDiskDir)
	}
	return nil
}

// growVolume adds a disk file for a larger ASHLAR_CAPACITY. One that cannot apply does not stop the store.
func (c *container) growVolume(found []diskmgr.Found) error {
	state := c.Record.Container
	more := c.env.capacity - state.FileBytes
	switch {
	case state.Files == 0 && slices.ContainsFunc(found, func(f diskmgr.Found) bool { return diskmgr.InDirectory(f.Device.Path) }):
		return c.growDirectories(found)
	case state.Files == 0:
		if err := c.checkNoCapacity(); err != nil {
			c.Say("Warning: %v.", err)
		}
		return nil
	case c.env.capacity == 0 || max(more, -more) < int64(state.Files)*ashlar.MiB: // each file is rounded
		return nil
	case more < 0:
		c.Say("Warning: ASHLAR_CAPACITY is ignored: the store has %s, and cannot shrink. Correct or remove it.", ashlar.FormatSize(state.FileBytes))
		return nil
	}
	next := diskFile(state.Files + 1)
	if slices.ContainsFunc(found, func(f diskmgr.Found) bool { return f.Device.Path == next && f.State == diskmgr.Blank }) {
		if err := os.Remove(next); err != nil { // of a start that was interrupted
			return err
		}
	}
	d, err := createDiskFile(state.Files+1, more)
	if err != nil {
		c.Say("Warning: ASHLAR_CAPACITY is ignored, and the store stays at %s: %v.", ashlar.FormatSize(state.FileBytes), err)
		return nil
	}
	state.Files, state.FileBytes, c.Record.Unclaimed = state.Files+1, c.env.capacity, append(c.Record.Unclaimed, d)
	c.Say("Added %s. To use its space, run `ashlar plan` and `ashlar apply` in the container.", d.Path)
	return c.SaveRecord()
}
