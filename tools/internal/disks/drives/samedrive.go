package drives

// One drive is one disk, however it is divided.

import (
	"context"
	"fmt"
	"os"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
)

// SharedWith returns another of the disks that is on the drive of a new one, or "". A plain file is never
// rejected: it is for trials, and the status counts it with its drive.
func SharedWith(path string, disks []string) string {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && !diskmgr.InDirectory(path) {
		return ""
	}
	for _, other := range diskmgr.OnSameDrive(path, disks) {
		if Resolve(other) != Resolve(path) {
			return other
		}
	}
	return ""
}

// OneDrive says why two disks cannot both be used.
func OneDrive(path, other string) string {
	return fmt.Sprintf("%s and %s are on one drive, and would fail together", shownPath(other), shownPath(path))
}

// checkOwnDrive rejects a new disk on the drive of another of this host's.
func (c *Claim) checkOwnDrive(ctx context.Context, cluster ashlar.ClusterID, path string) error {
	if c.Config.AssumeSeparateHardware {
		return nil
	}
	places, _, _ := diskmgr.PlacesInTime(c.Config.Disks) // the status reports one that is missed here
	file := diskmgr.FileOf(path)
	for _, place := range slices.DeleteFunc(diskmgr.OnSameDrive(file, places), Missing) {
		if SharedWith(file, []string{place}) != "" && examine(ctx, place, cluster).State == diskmgr.Ours {
			return ashlar.E("disk claim", "", ashlar.Denied, fmt.Errorf(
				"%s: use another drive. If they are separate volumes, set assume-separate-hardware = true in daemon.toml", OneDrive(file, place)))
		}
	}
	return nil
}
