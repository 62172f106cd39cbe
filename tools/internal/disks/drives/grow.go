package drives

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/internal/diskloan"
	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/exit"
)

// Grow enlarges a disk that is named by itself or by its device. Capacity is for a disk in a directory.
func (h *Host) Grow(ctx context.Context, arg string, capacity int64) error {
	if err := CheckResponding(arg); err != nil {
		return err
	}
	if diskmgr.FileOf(arg) != arg {
		return h.growDirectory(ctx, arg, capacity)
	}
	f, err := h.findLabelled(ctx, arg)
	path, l := f.Device.Path, f.Label
	switch {
	case err != nil:
		return err
	case diskmgr.InDirectory(path):
		return h.growDirectory(ctx, shownPath(path), capacity)
	case capacity != 0:
		return exit.Errorf(exit.Usage, "--capacity is for directories: a disk grows to the end of its device")
	}
	if !canGrow(f) {
		_, err = fmt.Fprintf(h.Out, "%s fills %s already. If you have enlarged the device, let the kernel rescan it.\n", l.Name, describe(f.Device))
		return err
	}
	fmt.Fprintf(h.Out, "%s on %s can grow from %s to %s.\n", l.Name, path, ashlar.FormatSize(l.Geometry.Device), ashlar.FormatSize(f.Device.Bytes))
	if h.Config.Dir == "" {
		return h.growOffline(ctx, f)
	}
	return h.growInService(ctx, f)
}

// canGrow reports whether another segment fits on a disk's device.
func canGrow(f diskmgr.Found) bool {
	g, err := diskmgr.GeometryFor(f.Device.Bytes, f.Label.Geometry.SegmentBytes)
	return err == nil && f.State == diskmgr.Ours && g.Data > f.Label.Geometry.Data
}

// growDirectory enlarges the file, to whose size the disk grows whenever it is opened. It never asks.
func (h *Host) growDirectory(ctx context.Context, path string, capacity int64) error {
	dir, err := diskmgr.StatDirectory(path)
	if err != nil {
		return exit.ByKind(err)
	}
	before, after, err := dir.Grow(capacity)
	if err != nil {
		return exit.ByKind(err)
	}
	f := examine(ctx, dir.Path, ashlar.ClusterID{})
	if canGrow(f) { // an earlier run may have enlarged the file
		before = f.Label.Geometry.Device
	}
	if before == after {
		_, err := fmt.Fprintf(h.Out, "The disk in %s has %s already.\n", dir.Path, ashlar.FormatSize(after))
		return err
	}
	fmt.Fprintf(h.Out, "The disk in %s grows from %s to %s.\n", dir.Path, ashlar.FormatSize(before), ashlar.FormatSize(after))
	if h.Config.Dir == "" || !canGrow(f) {
		_, err := fmt.Fprintln(h.Out, "Next: ", restartDaemon)
		return err
	}
	unasked := *h
	if !h.Unattended {
		unasked.Confirm = func(string) error { return errors.New("requests could fail while it is closed, which --yes accepts") }
	}
	err = unasked.growInService(ctx, f)
	if err != nil && ctx.Err() == nil && exit.Code(err) != exit.TimedOut {
		_, err = fmt.Fprintf(h.Out, "The daemon has not reopened the disk: %v.\nNext:  %s\n", err, restartDaemon)
	}
	return err
}

// findLabelled returns the device at a path, or the configured one whose label has a name.
func (h *Host) findLabelled(ctx context.Context, arg string) (diskmgr.Found, error) {
	if !isDiskName(arg) {
		f := examine(ctx, arg, ashlar.ClusterID{})
		if f.State != diskmgr.Ours {
			return f, notADisk(f)
		}
		return f, nil
	}
	places, _, err := Places(h.Config.Disks)
	if err != nil { // several drives may have the name
		return diskmgr.Found{}, orNameDevice(err)
	}
	found := slices.DeleteFunc(diskmgr.Examine(ctx, places, ashlar.ClusterID{}), func(f diskmgr.Found) bool { return f.Label.Name != arg })
	if len(found) != 1 {
		return diskmgr.Found{}, exit.Errorf(exit.Usage, "this host has %d disks with the name %q: name a device that `ashlar disk list` shows", len(found), arg)
	}
	return found[0], nil
}

func notADisk(f diskmgr.Found) error {
	if f.State == diskmgr.Blank {
		return exit.Errorf(exit.Usage, "%s is blank, and no disk of the cluster", f.Device.Path)
	}
	return exit.Errorf(exit.Usage, "%s is no disk of the cluster: %s", f.Device.Path, f.Why)
}

func (h *Host) growOffline(ctx context.Context, f diskmgr.Found) error {
	if err := h.Extend(ctx, f.Label.Disk, f.Device.Path); err != nil {
		return err
	}
	_, err := fmt.Fprintln(h.Out, "It has grown. The daemon uses the new space when it opens the disk.\nNext:  ashlar status")
	return err
}

func (h *Host) growInService(ctx context.Context, f diskmgr.Found) error {
	q, err := h.dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	st, err := q.Status(ctx)
	if err != nil || st.Verdict != health.Healthy || min(st.Reads.Disks, st.Writes.Disks) < 1 {
		if err := h.Confirm("Requests may fail while the daemon closes the disk and opens it again. Continue?"); err != nil {
			return err
		}
	}
	if err != nil || q.Formed(ctx) != nil {
		return h.growOffline(ctx, f)
	}
	before, n := q.Map().DiskByID(f.Label.Disk)
	if before == nil || !q.Map().Live(n) {
		return h.growOffline(ctx, f)
	}
	if err := h.Extend(ctx, f.Label.Disk, f.Device.Path); err != nil {
		return err
	}
	q.Follow(ctx)
	wait, stop := context.WithTimeout(ctx, joinTimeout)
	defer stop()
	if _, err := q.Wait(wait, func(m *topology.Map) bool { return m.Live(n) && m.Disks[n].Bytes != before.Bytes }); err != nil {
		if diskmgr.InDirectory(f.Device.Path) && q.Map().Live(n) && ctx.Err() == nil {
			_, err = fmt.Fprintln(h.Out, "It has grown, but its capacity is unchanged: check the free space of its file system.")
			return err
		}
		return exit.Errorf(exit.TimedOut, "%s has grown, but is not back in service yet: see `ashlar status`", before.Name)
	}
	_, err = fmt.Fprintln(h.Out, "It has grown, and is in service.\nNext:  ashlar plan")
	return err
}

// Extend borrows a disk from the daemon, if there is one, and gives it the size of its device. It does not ask.
func (h *Host) Extend(ctx context.Context, id ashlar.DiskID, path string) error {
	if !Missing(h.Config.Dir) {
		loan, err := diskloan.Borrow(h.Config.Dir, id.String())
		if err != nil {
			return err
		}
		defer loan.End()
	}
	dev, l, err := h.holdBorrowed(ctx, path, id)
	if err != nil {
		return err
	}
	if diskmgr.InDirectory(path) { // see growDirectory
		return dev.Close()
	}
	return errors.Join(diskmgr.Grow(dev, l), dev.Close())
}
