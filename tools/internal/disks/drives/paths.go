package drives

// A dual-ported drive is two devices unless multipathd joins them.

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/probe"
)

// Paths returns the nodes of all paths to the drive at a path. For a drive with one, that is the path as it is.
func Paths(path string) []string {
	devices, _ := probe.Devices(os.DirFS("/")) // no sysfs, no second path
	return pathsAmong(devices, path)
}

func pathsAmong(devices []probe.Device, path string) (paths []string) {
	node := Resolve(path)
	i := slices.IndexFunc(devices, func(d probe.Device) bool { return d.Path == node })
	for _, d := range devices {
		if i >= 0 && probe.SameDrive(devices[i], d) {
			paths = append(paths, d.Path)
		}
	}
	if len(paths) < 2 {
		return []string{path}
	}
	return paths
}

// Entries returns what "disks" needs for a drive with those Paths. Links is LinkDir except in tests. The link by id
// leads to only one path, and not always to the same. So each of several also gets a pattern, for the daemon to change to.
func Entries(links string, paths []string) []string {
	if len(paths) == 1 {
		return []string{StableName(links, paths[0])}
	}
	var patterns, byID []string
	for _, path := range paths {
		patterns = append(patterns, optional(StableName(filepath.Join(filepath.Dir(links), "by-path"), path)))
		if link := StableName(links, path); link != path {
			byID = append(byID, link)
		}
	}
	return append(byID[:min(1, len(byID))], patterns...)
}

// heldPaths are closed together.
type heldPaths []*blockdev.Device

func (all heldPaths) Close() (err error) {
	for _, dev := range all {
		err = errors.Join(err, dev.Close())
	}
	return err
}

// holdOtherPaths holds the other paths to a drive, because a daemon locks only those that its configuration has. It
// fails with the kind Busy if one is in use. Nobody can use a path that does not open.
func (h *Host) holdOtherPaths(path string) (held heldPaths, err error) {
	paths := Paths
	if h.paths != nil {
		paths = h.paths
	}
	diskAt := func(path string) ashlar.DiskID {
		return examine(context.Background(), path, ashlar.ClusterID{}).Label.Disk
	}
	for _, other := range paths(path) {
		if Resolve(other) == Resolve(path) {
			continue
		}
		dev, err := blockdev.OpenWith(other, blockdev.Options{Engine: blockdev.EnginePread})
		if err == nil {
			held = append(held, dev)
		} else if ashlar.Is(err, ashlar.Busy) {
			if id := diskAt(other); id == (ashlar.DiskID{}) || id == diskAt(path) { // or two drives have one WWN
				held.Close()
				return nil, err
			}
		}
	}
	return held, nil
}
