package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/disks/drives"
)

func diskLocateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "locate DISK",
		Short: "Show where a disk is, and turn on its drive bay's LED",
		Long: `Show where a disk is, and turn on its drive bay's LED.

The LED needs root on the disk's host and an enclosure with SCSI Enclosure Services. It stays
on while the command runs. If the kernel has lost the drive, the command lights the bay in which
the daemon last opened that drive.`,
		Example: "  ashlar disk locate b1/d02",
		Args:    cobra.ExactArgs(1),
	}
	period := cmd.Flags().Duration("for", 30*time.Minute, "how long the LED stays on")
	config := configFlag(cmd)
	lastBay := func(id ashlar.DiskID) (string, error) {
		cfg, err := loadConfig[daemon.Config](*config)
		if err != nil {
			return "", err
		}
		return cfg.LastBay(id)
	}
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *period <= 0 {
			return exit.Errorf(exit.Usage, "--for %v: want a time above 0, such as 10m", *period)
		}
		return nil
	}
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, args []string) error {
		hosts, err := q.Client.Hosts(ctx)
		if err != nil {
			return err
		}
		return drives.Locate(ctx, cmd.OutOrStdout(), "/", lastBay, hosts, args[0], *period)
	})
}
