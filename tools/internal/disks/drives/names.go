package drives

import (
	"fmt"
	"path/filepath"
	"slices"

	"ashlar/diskmgr"
	"ashlar/placement/topology"
)

// LastNumber returns the highest number among the names of a host's disks: those in the map, and those
// on labels, whose disks may not have joined yet. A name is never used again, also not that of a disk
// which is dead or offline: people would replace the wrong one.
func LastNumber(host string, m *topology.Map, labels []string) (last int) {
	names := slices.Clone(labels)
	for _, d := range m.Disks {
		names = append(names, d.Name)
	}
	for _, name := range names {
		var n int
		if _, err := fmt.Sscanf(name, host+"/d%d", &n); err == nil {
			last = max(last, n)
		}
	}
	return last
}

// Resolve returns the device that a link names, the disk file of a directory, or else the path.
func Resolve(path string) string {
	if file := diskmgr.FileOf(path); diskmgr.InDirectory(file) {
		if dir, err := diskmgr.StatDirectory(filepath.Dir(file)); err == nil {
			return dir.File()
		}
	}
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}

// among reports whether a path is one of places, perhaps by another link.
func among(places []string, path string) bool {
	return slices.ContainsFunc(places, func(p string) bool { return resolveInTime(p) == resolveInTime(path) })
}

// LinkDir has the links to devices that survive a reboot.
const LinkDir = "/dev/disk/by-id"

// StableName returns a link in the directory links that leads to a device node, or else the path.
func StableName(links, path string) string {
	known, _ := filepath.Glob(links + "/*")
	if i := slices.IndexFunc(known, func(link string) bool { return Resolve(link) == path }); i >= 0 {
		return known[i]
	}
	return path
}
