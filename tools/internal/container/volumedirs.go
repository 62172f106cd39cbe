package container

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/daemon/statedir"
	"ashlar/diskmgr"
	"ashlar/tools/internal/disks/drives"
	"ashlar/tools/internal/setup"
)

// mountedDirectories returns the volumes for objects that a container has beside its own.
func mountedDirectories() []string {
	paths, _ := filepath.Glob(directoriesDir + "/*")
	return slices.DeleteFunc(paths, func(path string) bool { return diskmgr.FileOf(path) == path })
}

// createInDirectories checks all of them first.
func (c *container) createInDirectories(paths []string) error {
	var dirs []diskmgr.Directory
	var files []string
	for _, path := range paths {
		dir, err := c.checkDirectory(path)
		if err != nil {
			return err
		}
		if other := dir.Sibling(files); other != "" {
			return invalid("%s and %s are on one file system, which is one disk: mount only one of them", other, path)
		}
		if other := drives.SharedWith(dir.File(), files); other != "" {
			return invalid("%s: mount only one of them", drives.OneDrive(dir.File(), other))
		}
		dirs, files = append(dirs, dir), append(files, dir.File())
	}
	for _, dir := range dirs {
		if err := dir.Create(c.env.capacity); err != nil {
			return err
		}
	}
	return nil
}

func (c *container) checkDirectory(path string) (diskmgr.Directory, error) {
	dir, err := diskmgr.StatDirectory(path)
	if err != nil {
		return dir, err
	}
	if dir.Mount.Point == "/" && (c.env.minio == nil || path != volumeDiskDir) { // for MinIO, openVolume has warned
		return dir, invalid("%s is not a volume, so its objects would be lost with the container", path)
	}
	if err := c.checkNotMinIO(path); err != nil {
		return dir, err
	}
	if _, err := dir.FileBytes(c.env.capacity); err != nil {
		return dir, fmt.Errorf("%w: raise or lower ASHLAR_CAPACITY", err)
	}
	warned := path == volumeDiskDir && dir.Mount.Type == "tmpfs" // by openVolume
	switch err = dir.Check(c.env.acceptNoFlush || warned); {
	case errors.Is(err, diskmgr.ErrNoFlush):
		err = fmt.Errorf("%w. If that is acceptable, as in a test, set ASHLAR_ACCEPT_NO_FLUSH=true", err)
	case errors.Is(err, os.ErrPermission):
		err = invalid("the user %d cannot write to %s: run `chown %[1]d:%[3]d` on that volume's directory", os.Geteuid(), path, os.Getegid())
	}
	return dir, err
}

// growDirectories follows ASHLAR_CAPACITY or, without it, the size of each volume.
func (c *container) growDirectories(found []diskmgr.Found) error {
	for _, f := range found {
		if f.State != diskmgr.Ours || !diskmgr.InDirectory(f.Device.Path) {
			continue
		}
		dir, err := diskmgr.StatDirectory(filepath.Dir(f.Device.Path))
		if err != nil {
			return err
		}
		if info, err := os.Stat(dir.File()); err == nil && info.Size() == f.Device.Bytes {
			c.Say("%s is a sparse file, so backup programs may copy all its %s. `ashlar disk convert --help` says how to shorten it.",
				dir.File(), ashlar.FormatSize(info.Size()))
		}
		switch before, after, err := dir.Grow(c.env.capacity); {
		case ashlar.Is(err, ashlar.Denied), ashlar.Is(err, ashlar.Invalid):
			c.Say("Warning: ASHLAR_CAPACITY is ignored: %v. Correct or remove it.", err)
		case err != nil:
			c.Say("Warning: the disk in %s cannot grow: %v.", dir.Path, err)
		case after > before:
			c.Say("The disk in %s grows from %s to %s.", dir.Path, ashlar.FormatSize(before), ashlar.FormatSize(after))
		}
	}
	return nil
}

// releaseBallast lets the steps before the daemon's start write to a volume that is full.
func (c *container) releaseBallast() {
	if dir := c.StatePath(setup.DaemonService.Name); !setup.IsEmpty(dir) {
		_, _ = statedir.Open(dir, slog.New(slog.DiscardHandler)) // the daemon reports what is wrong
		diskmgr.FreeForStart(dir, []string{diskmgr.FileOf(volumeDiskDir)})
	}
}
