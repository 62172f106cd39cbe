package drives

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
)

// DirectoryOptions say how a directory becomes a disk.
type DirectoryOptions struct {
	// Capacity is the size of the disk. Zero means that of the file system.
	Capacity      int64
	AcceptNoFlush bool
}

// Check rejects a directory that cannot be a disk, and returns the size that the disk would have.
func (o DirectoryOptions) Check(dir diskmgr.Directory) (bytes int64, err error) {
	if err := dir.Check(o.AcceptNoFlush); errors.Is(err, diskmgr.ErrNoFlush) {
		return 0, fmt.Errorf("%w. If that is acceptable, add --accept-no-flush", err)
	} else if err != nil {
		return 0, err
	}
	return dir.FileBytes(o.Capacity)
}

// Missing reports whether there is nothing at a path.
func Missing(path string) bool {
	_, err := os.Lstat(path)
	return os.IsNotExist(err)
}

// prepare gives a directory that the operator has named its disk file, and returns what to claim.
func (c *Claim) prepare(ctx context.Context, cluster ashlar.ClusterID, path string) (string, error) {
	file := diskmgr.FileOf(path)
	if !diskmgr.InDirectory(file) && c.Directory != (DirectoryOptions{}) {
		return "", ashlar.E("disk claim", path, ashlar.Invalid, errors.New("--capacity and --accept-no-flush are for directories"))
	} else if !diskmgr.InDirectory(file) {
		return path, c.checkOwnDrive(ctx, cluster, path)
	}
	dir, err := diskmgr.StatDirectory(filepath.Dir(file))
	if err != nil {
		return "", err
	}
	places, _, err := Places(c.Config.Disks)
	if err != nil { // such a path may lead to a disk on this file system
		return "", err
	}
	if other := dir.Sibling(slices.DeleteFunc(places, Missing)); other != "" {
		return "", ashlar.E("disk claim", path, ashlar.Denied, fmt.Errorf("its file system already has the disk in %s, and both would fail together: `ashlar disk grow` enlarges that one", other))
	}
	if err := c.checkOwnDrive(ctx, cluster, path); err != nil {
		return "", err
	}
	if _, err := c.Directory.Check(dir); err != nil {
		return "", err
	}
	if err := CheckSandbox(dir); err != nil {
		return "", err
	}
	if err := checkReachable(dir); err != nil {
		return "", err
	}
	if err := dir.Create(c.Directory.Capacity); err != nil {
		return "", err
	}
	fmt.Fprintf(c.Out, "using    %s on the %s file system at %s\n", dir.Path, dir.Mount.Type, dir.Mount.Point)
	return file, nil
}
