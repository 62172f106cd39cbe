package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"ashlar/diskmgr"
	"ashlar/placement/health"
)

func diskLocateCommand() *cobra.Command {
	var (
		quorum quorumFlags
		period time.Duration
	)
	cmd := &cobra.Command{
		Use:   "locate DISK",
		Short: "Show where a disk is, and turn on its drive bay's LED",
		Long: `Show where a disk is, and turn on its drive bay's LED.

The LED needs root on the disk's host and an enclosure with SCSI Enclosure Services. It stays
on while the command runs.`,
		Example: "  ashlar disk locate b1/d02",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if period <= 0 {
				return withCode(exitUsage, fmt.Errorf("--for %v: want a time above 0, such as 10m", period))
			}
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			hosts, err := c.Hosts(cmd.Context())
			if err != nil {
				return err
			}
			return locateDisk(cmd.Context(), cmd.OutOrStdout(), "/", hosts, args[0], period)
		},
	}
	quorum.add(cmd)
	cmd.Flags().DurationVar(&period, "for", 30*time.Minute, "how long the LED stays on")
	return cmd
}

func locateDisk(ctx context.Context, out io.Writer, root string, hosts []health.Host, name string, period time.Duration) error {
	var serials []string
	for _, h := range hosts {
		for _, d := range h.Disks {
			if d.Name != name {
				continue
			}
			serials = append(serials, d.Drive.Serial)
			fmt.Fprintf(out, "%s: zone %s, rack %s, host %s, drive bay %s, serial %s, device %s\n", name, h.Zone, h.Rack, h.Name, dash(d.Drive.Slot), dash(d.Drive.Serial), dash(d.Drive.Path))
			if d.Code == "" {
				fmt.Fprintf(out, "It is in use. Before you pull it: ashlar disk drain %s\n", name)
			} else {
				fmt.Fprintf(out, "%s. `ashlar status` says whether it is safe to pull.\n", d.Code)
			}
		}
	}
	if len(serials) == 0 {
		return withCode(exitUsage, fmt.Errorf("the cluster has no disk %q: `ashlar status` names those to replace, `ashlar disk list` those of this host", name))
	}
	light, err := diskmgr.LightOf(root, serials[0])
	if len(serials) > 1 {
		err = errors.New("several drives have this name")
	}
	if err != nil {
		_, err = fmt.Fprintf(out, "No light: %v.\n", err)
		return err
	}
	return keepLit(ctx, out, light, period)
}

func keepLit(ctx context.Context, out io.Writer, light diskmgr.Light, period time.Duration) error {
	if err := light.Set(true); errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: run this as root", err)
	} else if err != nil {
		_ = light.Set(false) // a slow enclosure must not light up later
		return fmt.Errorf("%w: find the drive by its drive bay and serial number", err)
	}
	fmt.Fprintf(out, "Its light is on for %v, or until Ctrl-C. Check the serial number on the drive.\n", period)
	select {
	case <-ctx.Done():
	case <-time.After(period):
	}
	if err := light.Set(false); err != nil {
		return fmt.Errorf("the light may still be on: %w", err)
	}
	return nil
}
