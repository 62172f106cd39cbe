package drives

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/placement/health"
	"ashlar/tools/internal/cli/exit"
)

// Locate says where a disk is, and lights its drive bay for a period. Root is "/" except in tests.
// LastBay returns the bay that this host has recorded for a disk.
func Locate(ctx context.Context, out io.Writer, root string, lastBay func(ashlar.DiskID) (string, error), hosts []health.Host, name string, period time.Duration) error {
	var disks []health.Disk
	for _, h := range hosts {
		for _, d := range h.Disks {
			if d.Name != name {
				continue
			}
			disks = append(disks, d)
			fmt.Fprintf(out, "%s: zone %s, rack %s, host %s, drive bay %s, serial %s, device %s\n", name, h.Zone, h.Rack, h.Name, cmp.Or(d.Drive.Slot, "–"), cmp.Or(d.Drive.Serial, "–"), cmp.Or(d.Drive.Path, "–"))
			if d.Code == "" {
				fmt.Fprintf(out, "It is in use. Before you pull it: ashlar disk drain %s\n", name)
			} else {
				fmt.Fprintf(out, "%s. `ashlar status` says whether it is safe to pull.\n", d.Code)
			}
		}
	}
	if len(disks) == 0 {
		return exit.Errorf(exit.Usage, "the cluster has no disk %q: `ashlar status` names those to replace, `ashlar disk list` those of this host", name)
	}
	light, err := lightOf(root, lastBay, disks[0])
	if len(disks) > 1 {
		err = errors.New("several drives have this name")
	}
	if err != nil {
		_, err = fmt.Fprintf(out, "No light: %v.\n", err)
		return err
	}
	return keepLit(ctx, out, light, period)
}

func lightOf(root string, lastBay func(ashlar.DiskID) (string, error), d health.Disk) (diskmgr.Light, error) {
	light, err := diskmgr.LightOf(root, d.Drive.Serial)
	if !errors.Is(err, diskmgr.ErrNoDrive) {
		return light, err
	}
	bay, err := lastBay(d.ID)
	if err != nil {
		return light, fmt.Errorf("%w, and its last bay is not known: %w", diskmgr.ErrNoDrive, err)
	}
	if bay == "" {
		return light, diskmgr.ErrNoDrive
	}
	return diskmgr.LightOfBay(root, bay, d.Drive.Serial)
}

func keepLit(ctx context.Context, out io.Writer, light diskmgr.Light, period time.Duration) error {
	if err := light.Set(true); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: run this as root", err)
	} else if err != nil {
		_ = light.Set(false) // a slow enclosure must not light up later
		return fmt.Errorf("%w: find the drive by its drive bay and serial number", err)
	}
	fmt.Fprintf(out, "Its light is on for %v, or until Ctrl-C. Check the serial number on the drive.\n", period)
	_ = ashlar.Sleep(ctx, period) // Ctrl-C is the usual end
	if err := light.Set(false); err != nil {
		return fmt.Errorf("the light may still be on: %w", err)
	}
	return nil
}
