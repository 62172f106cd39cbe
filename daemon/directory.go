package daemon

import (
	"os"
	"path/filepath"
	"slices"

	"ashlar/diskmgr"
	"ashlar/segment"
)

// adaptToDirectory sets the options of a log whose disk is a file in a directory.
func (d *disks) adaptToDirectory(disk *diskmgr.Disk, opt *segment.Options) {
	if disk.Space() == nil {
		return
	}
	opt.Space = disk.Space()
	if d.cfg.Writers == 0 { // each has two segments that objects cannot count on
		opt.Writers = min(opt.Writers, max(1, int(disk.Label().Geometry.Segments()/64)))
	}
	paths, _ := diskmgr.Places(d.cfg.Disks)
	paths = slices.DeleteFunc(paths, func(path string) bool { _, err := os.Stat(path); return err != nil })
	if dir, err := diskmgr.StatDirectory(filepath.Dir(disk.Path())); err == nil && dir.Sibling(paths) != "" {
		d.log.Error("two disks are on one file system and will fail together: move or drain one", "path", dir.Path, "other", dir.Sibling(paths))
	}
}

// steadyCapacity ignores small changes. That of a directory follows the free space of its file
// system, and every change is a new cluster map.
func steadyCapacity(reported uint64, u segment.Usage) uint64 {
	now := uint64(u.Capacity)
	if max(now, reported)-min(now, reported) < now/50 && reported >= uint64(u.Used) {
		return reported
	}
	return now
}
