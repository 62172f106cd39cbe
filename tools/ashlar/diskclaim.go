package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ashlar/diskmgr"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/disks/drives"
)

func diskClaimCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "claim DEVICE...",
		Short: "Add devices of this host to the cluster",
		Long: `Add devices of this host to the cluster: label them, so that the daemon uses them.

Each gets the next free name on its host (HOST/dNN) and keeps it. One that does not match "disks"
in the daemon's configuration is added there. A device with a partition table, a file system or
anything but zeros in its first MiB is rejected with the reason and left untouched, unless
--accept-erasure names its serial number. --all-blank also skips a removable device, unless "disks"
lists its path. A pattern or "auto" is not enough.

A directory can take the place of a device. Its disk is a file that takes space as it fills.

Once the cluster is formed, new disks get their share of the data only when you apply a plan.`,
	}
	allBlank := cmd.Flags().Bool("all-blank", false, `claim the blank devices that match "disks" in the configuration, but no directories`)
	return claiming(cmd, func(c *drives.Claim, args []string) error {
		switch {
		case *allBlank && len(args) == 0:
			places, _, err := drives.Places(c.Config.Disks)
			if err != nil {
				return err
			}
			args = places
		case *allBlank || len(args) == 0:
			return exit.Errorf(exit.Usage, "name devices, or give --all-blank")
		case c.Erase != "" && len(args) != 1:
			return exit.Errorf(exit.Usage, "--accept-erasure goes with one device")
		}
		return c.All(cmd.Context(), args, *allBlank)
	})
}

// claiming runs cmd with the daemon's configuration, and the flags that say how to claim.
func claiming(cmd *cobra.Command, run func(*drives.Claim, []string) error) *cobra.Command {
	var c drives.Claim
	f := cmd.Flags()
	configFlag(cmd)
	f.StringVar(&c.Erase, "accept-erasure", "", "erase what the device holds, if it has this `serial` number, or has none and this name, such as sdb")
	directoryFlags(f, &c.Directory)
	f.DurationVar(&c.Measure, "measure", 20*time.Second, "duration of the disk's baseline benchmark; 0 skips it")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if c.Host, err = thisHost(cmd); err != nil {
			return err
		}
		return run(&c, args)
	}
	return cmd
}

const capacityUsage = "size of the disk in a directory, such as 500GiB (default: that of its file system)"

func directoryFlags(f *pflag.FlagSet, o *drives.DirectoryOptions) {
	f.Var(sizeFlag{&o.Capacity}, "capacity", capacityUsage)
	f.BoolVar(&o.AcceptNoFlush, "accept-no-flush", false, "use a directory although a power cut can lose its objects")
}

func diskUdevCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "udev DEVICE",
		Short:  "Print what udev should know of a device (called by the udev rule)",
		Hidden: true,
		Args:   exactArgs(1, "a device"),
		RunE: func(cmd *cobra.Command, args []string) error {
			lines, err := diskmgr.UdevProperties(args[0])
			if err != nil {
				return err
			}
			for _, line := range lines {
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), line); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func diskReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace DISK [DEVICE]",
		Short: "Replace a disk of this host with a new drive",
		Long: `Replace a disk of this host with a new drive.

The drive is claimed under the old disk's name and receives its share of the data, without
a restart. If necessary, "disks" in the daemon's configuration is updated. DEVICE can be a
directory. It defaults to the only blank drive, or the blank one in the old disk's bay.

The command asks first if the old disk is healthy, if a smaller drive costs usable capacity, or
if it has itself chosen a directory, or a drive outside "disks". It also asks if it has chosen a
removable drive. With --yes, you must name the DEVICE if the old disk is healthy, or if the command
would make such a choice. A drive that cannot hold its share of the data is rejected, and one with
any content needs --accept-erasure. While data is unreadable, the command warns, and asks only at a
terminal.

Leave an old drive that still responds plugged in. It is renamed to "DISK (replaced)", and its data
is copied. It serves reads until "ashlar status" says that it is safe to pull.`,
		Example: "  ashlar disk replace b1/d02",
		Args:    cobra.RangeArgs(1, 2),
	}
	return claiming(addYes(cmd), func(c *drives.Claim, args []string) error { return c.Replace(cmd.Context(), args[0], args[1:]) })
}
