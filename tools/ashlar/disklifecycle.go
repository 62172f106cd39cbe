package main

import (
	"bufio"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
)

const daemonConfig = "/etc/ashlar/daemon.toml"

func configFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("config", daemonConfig, "configuration of the daemon on this host")
}

// unconfiguredHost is thisHost for a command that needs no daemon.
func unconfiguredHost(cmd *cobra.Command) drives.Host {
	in, out := bufio.NewReader(cmd.InOrStdin()), cmd.OutOrStdout()
	yes := saidYes(cmd)
	return drives.Host{Unattended: yes, AtTerminal: ui.IsTerminal(cmd.InOrStdin()), Out: rewordingWriter{out}, Progress: progress(cmd), Confirm: func(question string) error {
		if yes {
			_, err := fmt.Fprintln(out, question, "Yes.")
			return err
		}
		return confirm(cmd.Context(), in, out, question, "nothing was changed")
	}}
}

// thisHost reads the file that configFlag names.
func thisHost(cmd *cobra.Command) (h drives.Host, err error) {
	h, file := unconfiguredHost(cmd), flagValue(cmd, "config")
	if !inContainer() { // a container writes the file at each start
		h.ConfigFile = file
	}
	if h.Config, err = loadConfig[daemon.Config](file); err != nil {
		return h, err
	}
	return h, exit.With(exit.Usage, h.Config.Check())
}

// thisHostIfConfigured also works on a machine that has no daemon.
func thisHostIfConfigured(cmd *cobra.Command) (drives.Host, error) {
	if !cmd.Flags().Changed("config") && drives.Missing(daemonConfig) {
		return unconfiguredHost(cmd), nil
	}
	return thisHost(cmd)
}

func diskTestCommand() *cobra.Command {
	return addYes(&cobra.Command{
		Use:   "test DEVICE",
		Short: "Write and verify all of a blank drive",
		Long: `Write and verify all of a blank drive, before you trust it with data.

The test writes random data, reads it back, and prints the rates and the SMART data before and
after. It fails with exit code 1 if a block cannot be written or read, if one has wrong bytes, or
if SMART reports a problem or new errors. The drive is blank again afterwards.

A device that is in use or has a known format is rejected, and with --yes also one with unknown
content. The test needs no cluster.`,
		Example: "  ashlar disk test /dev/sdg",
		Args:    exactArgs(1, "a device"),
		RunE: func(cmd *cobra.Command, args []string) error {
			h := unconfiguredHost(cmd)
			return h.BurnIn(cmd.Context(), args[0])
		},
	})
}

func diskGrowCommand() *cobra.Command {
	var capacity int64
	cmd := &cobra.Command{
		Use:   "grow DISK|DEVICE|DIRECTORY",
		Short: "Enlarge a disk whose device or file system has grown",
		Long: `Enlarge a disk of this host whose device or file system has grown. A disk cannot shrink.

The daemon closes the disk and opens it again with all its data. Requests may fail meanwhile,
unless the cluster is HEALTHY and survives the loss of a disk. If requests may fail, the command
asks before it grows a device. For a directory it does not ask: the disk then grows at the daemon's
next start, or at once with --yes. A grown disk gets a larger share of the data only when you apply
a plan: see "ashlar plan".`,
		Example: "  ashlar disk grow b1/d02",
		Args:    exactArgs(1, "a disk, a device or a directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			h, err := thisHostIfConfigured(cmd)
			if err != nil && diskmgr.FileOfInTime(args[0]) != args[0] && !cmd.Flags().Changed("config") { // a directory needs none
				h, err = unconfiguredHost(cmd), nil
			}
			if err != nil {
				return err
			}
			return h.Grow(cmd.Context(), args[0], capacity)
		},
	}
	configFlag(cmd)
	cmd.Flags().Var(sizeFlag{&capacity}, "capacity", capacityUsage)
	return addYes(cmd)
}

func diskReleaseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release DISK|DEVICE",
		Short: "Take a drained disk out of the cluster, and make its drive blank",
		Long: `Take a drained disk of this host out of the cluster, and make its drive blank.

The command names the drive and asks. It rejects a disk that is not safe to pull. It removes the
label, or the files of a directory. The objects' bytes stay on the drive.

With --erase, the entire drive is then overwritten with zeros and read back. To repeat an
interrupted erasure, name the blank device, with --erase. Overwriting does not reach replaced
sectors or the spare blocks of an SSD. --erase is rejected for a directory.`,
		Example: "  ashlar disk release b1/d02\n  ashlar disk release /dev/sdc --erase",
		Args:    exactArgs(1, "a disk or a device"),
	}
	configFlag(cmd)
	erase := cmd.Flags().String("erase", "", "erase the entire drive; with a value, only if that is its `serial`")
	cmd.Flag("erase").NoOptDefVal = drives.AnySerial
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("erase") && *erase == "" {
			return exit.Errorf(exit.Usage, "--erase= is empty: give the serial number, or --erase alone")
		}
		h, err := thisHostIfConfigured(cmd)
		if err != nil {
			return err
		}
		return h.Release(cmd.Context(), args[0], *erase)
	}
	return addYes(cmd)
}
