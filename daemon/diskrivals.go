package daemon

// Before a disk is opened, no write can compare its devices. These checks reject a device on other evidence. A changed
// identity alone is none, because drives move to other controllers, enclosures and machines.

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"ashlar"
	"ashlar/daemon/internal/diskfaults"
	"ashlar/diskmgr"
	"ashlar/diskmgr/blockdev"
	"ashlar/diskmgr/label"
	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// lastDrive returns the identity of the drive on which this host opened a disk last, or "".
func (d *disks) lastDrive(id ashlar.DiskID) string {
	var history diskfaults.History
	_ = history.Load(d.faultsFile(id)) // loadFaults reports it
	return history.Drive()
}

// isDrive reports whether the drive at a path has a recorded identity. Older records lack the WWN, and so does a
// mapped device, such as that of multipathd, unless its serial number is shared.
func (d *disks) isDrive(path, identity string) bool {
	now := d.identityOf(path)
	return identity != "" && (now == identity || strings.HasPrefix(now, identity+", WWN ") || strings.HasPrefix(identity, now+", WWN "))
}

// hasSerial reports whether an identity names a drive, and not just its place.
func hasSerial(identity string) bool { return strings.HasPrefix(identity, "serial ") }

// labelOf returns the label of this cluster at a path, which is zero if the device has none. Read is false if that is
// not known.
func (d *disks) labelOf(ctx context.Context, path string) (l label.Label, read bool) {
	located, unlabelled := diskmgr.Survey(ctx, []string{path}, d.cluster, d.machine.Device)
	for _, all := range located {
		return all[0].Label, true
	}
	return l, len(unlabelled) > 0
}

// rejectClone fails for another drive than the one in use last, while that is still among the configured devices.
// It may be a snapshot, or the unfinished target of a rescue.
func (d *disks) rejectClone(ctx context.Context, s *slot, found diskmgr.Sighting) error {
	s.mu.Lock()
	compared := slices.Contains(s.drivePaths, found.Path)
	s.mu.Unlock()
	last := s.faults.Drive()
	if last == "" || compared || diskmgr.InDirectory(found.Path) || d.isDrive(found.Path, last) {
		return nil
	}
	paths, _, _ := diskmgr.PlacesInTime(d.patterns())
	for _, path := range paths {
		if !d.isDrive(path, last) {
			continue
		}
		l, read := d.labelOf(ctx, path) // an enclosure may give its serial number to the next drive
		if !read && hasSerial(last) || l.Disk == found.Label.Disk && l.OwnerEpoch >= found.Label.OwnerEpoch {
			return ashlar.E("daemon: open disk", "", ashlar.Stale, fmt.Errorf("%s, whose original is at %s", cloneOf(found.Label), path))
		}
	}
	return nil
}

// withoutClones removes what rejectClone rejects from the places of a closed disk.
func (d *disks) withoutClones(ctx context.Context, s *slot, found []diskmgr.Sighting) []diskmgr.Sighting {
	const cloneWaits = "; its clone is not used until this drive is detached"
	count := len(found)
	found = slices.DeleteFunc(found, func(f diskmgr.Sighting) bool { return d.rejectClone(ctx, s, f) != nil })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reason = strings.Replace(s.reason, cloneWaits, "", 1)
	if len(found) == 0 && count > 0 {
		s.reason += cloneWaits
	}
	return found
}

// rejectBusyDrive fails while another path to the drive is in use. The kernel keeps the lock of an ended process
// until its writes have ended, and those could still reach the drive.
func (d *disks) rejectBusyDrive(ctx context.Context, path string, id ashlar.DiskID) error {
	for _, other := range d.otherPathsTo(path) {
		device, err := blockdev.OpenWith(other, blockdev.Options{Engine: blockdev.EnginePread})
		if err == nil {
			_ = device.Close() // nothing was written
		} else if ashlar.Is(err, ashlar.Busy) {
			if l, read := d.labelOf(ctx, other); !read || l.Disk == id { // or two drives have one WWN
				return fmt.Errorf("another path to its drive is busy: %w", err)
			}
		}
	}
	return nil
}

// otherPathsTo returns the devices that the machine shows to be the drive at a path. A mapped device has none.
func (d *disks) otherPathsTo(path string) (others []string) {
	var devices []probe.Device
	if d.machine.Describe != nil {
		paths, _, _ := diskmgr.PlacesInTime(d.patterns())
		for _, path := range paths {
			devices = append(devices, d.machine.Describe(path))
		}
	}
	file, err := timedpath.Stat(path)
	if err == nil && file.Mode()&os.ModeDevice != 0 {
		devices, _ = timedpath.Look("/sys/block", func(string) ([]probe.Device, error) { return probe.Devices(os.DirFS("/")) })
	}
	own := slices.IndexFunc(devices, func(device probe.Device) bool {
		node, err := timedpath.Stat(device.Path)
		return err == nil && os.SameFile(node, file)
	})
	for i, device := range devices {
		if own >= 0 && i != own && probe.SameDrive(devices[own], device) {
			others = append(others, device.Path)
		}
	}
	return others
}
