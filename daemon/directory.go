package daemon

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/internal/timedpath"
	"ashlar/placement/health"
	"ashlar/segment"
)

// adaptToDirectory sets the options of a log whose disk is a file in a directory.
func (d *disks) adaptToDirectory(disk *diskmgr.Disk, opt *segment.Options) {
	if disk.Space() == nil {
		return
	}
	opt.Space = disk.Space()
	if _, err := os.Stat(d.copiedFile(opt.Disk)); err == nil {
		opt.CopiedInUse = true
		d.copied.Store(true)
	}
	if d.cfg.Writers == 0 { // each writer reserves two segments, which a small disk would miss
		opt.Writers = min(opt.Writers, max(1, int(disk.Label().Geometry.Segments()/64)))
	}
}

// noteSibling lets the status warn of a directory that was moved to the file system of another. The
// disk still serves: that may be how its data was rescued.
func (d *disks) noteSibling(s *slot, disk *diskmgr.Disk) {
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	other, fileSystem := "", ""
	if dir, err := statDirectoryOf(disk.Path()); err == nil {
		other, fileSystem = dir.Sibling(respondingDirectories(paths)), dir.Mount.Domain
	}
	if other != "" {
		d.log.Error("two disks are on one file system and will fail together: move or drain one", "path", disk.Path(), "other", other)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.shares, s.fileSystem = other, fileSystem
}

// statDirectoryOf looks at the directory of a disk file, unless its file system does not respond.
func statDirectoryOf(file string) (diskmgr.Directory, error) {
	return timedpath.Look(filepath.Dir(file), diskmgr.StatDirectory)
}

// respondingDirectories returns those of the paths at which the disk file of a directory can be reached now.
func respondingDirectories(paths []string) []string {
	return slices.DeleteFunc(slices.Clone(paths), func(path string) bool {
		if _, err := timedpath.Stat(path); err != nil || !diskmgr.InDirectory(path) {
			return true
		}
		_, err := statDirectoryOf(path) // the kernel may have answered the first question from its cache
		return err != nil
	})
}

// shareFileSystems divides the free space of each file system among its disks, so that the status
// counts it once.
func (d *disks) shareFileSystems() {
	spaces := map[string][]*diskmgr.Space{}
	for _, s := range d.all() {
		s.mu.Lock()
		if s.disk != nil && s.fileSystem != "" && s.disk.Space() != nil {
			spaces[s.fileSystem] = append(spaces[s.fileSystem], s.disk.Space())
		}
		s.mu.Unlock()
	}
	for _, sharing := range spaces {
		for _, space := range sharing {
			space.ShareWith(len(sharing) - 1)
		}
	}
}

const openedPrefix = "opened-"

// openingFile returns the path of the file that records the owner epoch and the owner under which this host
// last served a disk in a directory.
func (d *disks) openingFile(id ashlar.DiskID) string {
	return filepath.Join(d.cfg.Dir, openedPrefix+id.String())
}

func openingOf(l label.Label) string { return fmt.Sprintf("%d %v\n", l.OwnerEpoch, l.Owner) }

// noteOpening writes the opening file. A failure is only logged, because deletes must work on a full state
// volume.
func (d *disks) noteOpening(l label.Label) {
	_ = os.Remove(d.copiedFile(l.Disk)) // usually there is none
	if err := ashlar.WriteFile(d.openingFile(l.Disk), []byte(openingOf(l)), 0o600); err != nil {
		d.log.Warn("an older copy of this disk may not be recognized", "disk", l.Name, "error", err)
	}
}

// rejectOlderCopy fails for a disk that is older than the one this host served last. That happens after a
// directory was copied, for example with the original below a mount point. If the host served it, new pieces
// would go to one file while earlier ones are in the other.
func (d *disks) rejectOlderCopy(l label.Label) error {
	path := d.openingFile(l.Disk)
	last, _ := os.ReadFile(path)
	var epoch uint64
	if _, err := fmt.Sscan(string(last), &epoch); err != nil || l.OwnerEpoch > epoch || openingOf(l) == string(last) {
		return nil
	}
	return ashlar.E("daemon: open disk", "", ashlar.Stale, fmt.Errorf(
		"%s%s: mount or name the directory that was in use last. If that is lost, delete %s to use this copy without the newer pieces",
		health.OlderCopyOf, l.Name, path))
}

// steadyCapacity returns the capacity to report, and ignores changes below 2 %. The capacity of a directory
// follows the free space of its file system, and every reported change causes a new cluster map.
func steadyCapacity(reported uint64, u segment.Usage) uint64 {
	now := uint64(u.Capacity)
	if max(now, reported)-min(now, reported) < now/50 && reported >= uint64(u.Used) {
		return reported
	}
	return now
}
