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
	"ashlar/tools/internal/exit"
)

// Grow enlarges a disk that is named by itself or by its device. Capacity is for a disk in a directory.
func (h *Host) Grow(ctx context.Context, arg string, capacity int64) error {
	f, err := h.findLabelled(ctx, arg)
	path, l := f.Device.Path, f.Label
	switch {
	case err != nil:
		return err
	case diskmgr.InDirectory(path):
		return exit.ByKind(Grow(h.Out, shownPath(path), capacity))
	case capacity != 0:
		return exit.Errorf(exit.Usage, "--capacity is for directories: a disk grows to the end of its device")
	}
	g, err := diskmgr.GeometryFor(f.Device.Bytes, l.Geometry.SegmentBytes)
	if err != nil || g.Data <= l.Geometry.Data {
		_, err = fmt.Fprintf(h.Out, "%s fills %s already. If you have enlarged the device, let the kernel rescan it.\n", l.Name, describe(f.Device))
		return err
	}
	fmt.Fprintf(h.Out, "%s on %s can grow from %s to %s.\n", l.Name, path, ashlar.FormatSize(l.Geometry.Device), ashlar.FormatSize(g.Device))
	if h.Config.Dir == "" {
		return h.growOffline(ctx, f)
	}
	return h.growInService(ctx, f)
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
	places, _ := diskmgr.Places(h.Config.Disks)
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
	if err := h.growDevice(ctx, f); err != nil {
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
	if err := h.growDevice(ctx, f); err != nil {
		return err
	}
	q.Follow(ctx)
	wait, stop := context.WithTimeout(ctx, joinTimeout)
	defer stop()
	if _, err := q.Wait(wait, func(m *topology.Map) bool { return m.Live(n) && m.Disks[n].Bytes != before.Bytes }); err != nil {
		return exit.Errorf(exit.TimedOut, "%s has grown, but is not back in service yet: see `ashlar status`", before.Name)
	}
	_, err = fmt.Fprintln(h.Out, "It has grown, and is in service.\nNext:  ashlar plan")
	return err
}

// growDevice borrows a disk from the daemon, if there is one, and writes its new size.
func (h *Host) growDevice(ctx context.Context, f diskmgr.Found) error {
	if !Missing(h.Config.Dir) {
		loan, err := diskloan.Borrow(h.Config.Dir, f.Label.Disk.String())
		if err != nil {
			return err
		}
		defer loan.End()
	}
	dev, l, err := h.holdBorrowed(ctx, f.Device.Path, f.Label.Disk)
	if err != nil {
		return err
	}
	return errors.Join(diskmgr.Grow(dev, l), dev.Close())
}
