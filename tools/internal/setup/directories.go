package setup

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/tools/internal/disks/drives"
)

// devices adds the directories, LUKS and multipath devices that the patterns name to the machine's devices.
func (r *Installer) devices(ctx context.Context, patterns []string, cluster ashlar.ClusterID) ([]diskmgr.Found, error) {
	paths, _, err := drives.Places(patterns)
	if err != nil {
		return nil, err
	}
	found, err := r.Devices(ctx, cluster)
	mapped := drives.Mapped(paths, nil)
	for _, path := range paths {
		unlisted := diskmgr.InDirectory(drives.Resolve(path)) || slices.Contains(mapped, path)
		path = drives.Resolve(path)
		if unlisted && !slices.ContainsFunc(found, func(f diskmgr.Found) bool { return f.Device.Path == path }) {
			found = append(found, diskmgr.Examine(ctx, []string{path}, cluster)...)
		}
	}
	return found, err
}

// proposeDirectories makes the directories without a disk look blank, one for each file system, and
// returns their mount points by file. It creates nothing.
func (r *Installer) proposeDirectories(found []diskmgr.Found) (mounts map[string]string, err error) {
	mounts = map[string]string{}
	var used []string
	for _, f := range found {
		if f.State == diskmgr.Ours {
			used = append(used, f.Device.Path)
		}
	}
	for i := range found {
		f := &found[i]
		if !diskmgr.InDirectory(f.Device.Path) || Exists(f.Device.Path) && f.State != diskmgr.Blank || r.PreparedDirectories {
			continue
		}
		dir, err := diskmgr.StatDirectory(filepath.Dir(f.Device.Path))
		if err != nil {
			return nil, err
		}
		f.Device.Model = dir.Mount.Type + " at " + dir.Mount.Point
		if other := dir.Sibling(used); other != "" {
			f.State, f.Why, mounts[dir.File()] = diskmgr.NotOurs, "one file system is one disk, and this is that of "+other, ""
			continue
		}
		bytes, err := r.Options.Directory.Check(dir)
		if err == nil {
			err = drives.CheckSandbox(dir)
		}
		if err != nil {
			return nil, err
		}
		if f.State != diskmgr.Blank {
			f.State, f.Device.Bytes = diskmgr.Blank, bytes
		}
		used, mounts[dir.File()] = append(used, dir.File()), dir.Mount.Point
	}
	if len(mounts) == 0 && r.Options.Directory != (drives.DirectoryOptions{}) {
		return nil, invalid("--capacity and --accept-no-flush need a --disk that is a directory without a disk")
	}
	return mounts, nil
}

// createDiskFiles may run after a reboot, when a file system is not mounted. It returns the files.
func (r *Installer) createDiskFiles() (files []string, err error) {
	for _, d := range r.Record.Unclaimed {
		if d.Mount == "" {
			continue
		}
		dir, err := diskmgr.StatDirectory(filepath.Dir(d.Path))
		if err != nil || dir.Mount.Point != d.Mount {
			return nil, denied("%s is no longer on the file system at %s: mount that", filepath.Dir(d.Path), d.Mount)
		}
		if err := dir.Create(d.Bytes); err != nil {
			return nil, err
		}
		files = append(files, d.Path)
	}
	return files, nil
}

// giveDisk lets the daemon use a device or a directory's file.
func (r *Installer) giveDisk(ctx context.Context, path string) error {
	if !diskmgr.InDirectory(path) {
		for _, node := range drives.Paths(path) {
			if err := r.Give(node, "", DaemonService.user, 0o660); err != nil {
				return err
			}
		}
		return nil
	}
	_, err := drives.OpenSandbox(ctx, path)
	return err
}

// removeDiskFiles gives the space of a directory's disk back.
func removeDiskFiles(file string) error {
	if err := os.Remove(filepath.Join(filepath.Dir(file), diskmgr.ReserveFile)); err != nil && !os.IsNotExist(err) {
		return err
	}
	return ashlar.RemoveFile(file)
}
