package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/smart"
	"ashlar/tools/internal/disks/drives"
)

// smartStateDir is the StateDirectory of ashlar-smart.service. Unlike smart.Dir, it outlasts a reboot.
const smartStateDir = "/var/lib/ashlar/smart"

func smartCommand() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "smart",
		Short: "Read SMART data from the claimed disks",
		Long: `Read SMART data from the claimed disks of this host with smartctl, and store it for the daemon
and ashlar disk list.

ashlar-smart.timer runs this command, because it needs CAP_SYS_RAWIO and, for NVMe,
CAP_SYS_ADMIN, which the daemon does not have. It is not an error if smartctl (package
smartmontools) is missing or a disk has no SMART data. A drive that does not respond in time is
an error, and keeps its last warning. With spin-down in daemon.toml, drives that were idle since
the last run are skipped.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			tool, err := smart.Tool()
			if ashlar.Is(err, ashlar.NotFound) {
				_, err := fmt.Fprintln(cmd.OutOrStdout(), "nothing is asked:", err)
				return err
			}
			cfg, _ := loadConfig[daemon.Config](daemonConfig) // without it, all drives are asked

			places, _, _ := drives.Places(cfg.Disks) // a file system has no SMART data
			if cfg.SpinDown {
				return drives.WithActive(os.DirFS("/"), dir, func(paths []string) error {
					if len(paths) > 0 {
						paths = append(paths, drives.Mapped(places, paths)...)
					}
					return askAll(cmd.Context(), cmd.OutOrStdout(), tool, dir, diskmgr.Examine(cmd.Context(), paths, ashlar.ClusterID{}))
				})
			}
			found, err := diskmgr.Discover(cmd.Context(), diskmgr.DiscoverOptions{})
			if err != nil {
				return err
			}
			found = append(found, diskmgr.Examine(cmd.Context(), drives.Mapped(places, nil), ashlar.ClusterID{})...)
			return askAll(cmd.Context(), cmd.OutOrStdout(), tool, dir, found)
		},
	}
	cmd.Flags().StringVar(&dir, "smart-dir", smart.Dir, "`DIR` for the results")
	return cmd
}

// askAll asks the disks that are ours, one after the other, and leaves one file
// for each. A disk that does not answer keeps its warning, or else its last file grows old.
func askAll(ctx context.Context, out io.Writer, tool, dir string, found []diskmgr.Found) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	stateDir := dir
	if dir == smart.Dir {
		stateDir = smartStateDir
	}
	errs := []error{smart.RepeatWarnings(stateDir, dir, time.Now())}
	for i, f := range found {
		if f.TimedOut {
			errs = append(errs, fmt.Errorf("%s %s, so its SMART data was not read: check the drive and its cable", f.Device.Path, f.Why))
		}
		if f.State != diskmgr.Ours || diskmgr.Newest(found, f.Label.Disk) != i { // a clone would replace the disk's results
			continue
		}
		id := f.Label.Disk.String()
		switch facts, err := smart.Ask(ctx, tool, cmp.Or(f.Device.Drive, f.Device.Path)); {
		case errors.Is(err, context.DeadlineExceeded):
			errs = append(errs, fmt.Errorf("%s  %s: smartctl did not finish in time: check the drive and its cable", f.Device.Path, f.Label.Name))
		case err != nil:
			fmt.Fprintf(out, "%s  %s: %v\n", f.Device.Path, f.Label.Name, err)
		default:
			smart.RenameHistory(stateDir, f.Label.Serial, id)
			if err := facts.Track(stateDir, id); err != nil { // the results are still valid
				fmt.Fprintf(out, "%s  %s: %v\n", f.Device.Path, f.Label.Name, err)
			}
			fmt.Fprintf(out, "%s  %s %s: %s\n", f.Device.Path, f.Label.Name, cmp.Or(f.Label.Serial, "(no serial)"), facts.Summary())
			errs = append(errs, smart.Write(dir, id, facts))
		}
	}
	return errors.Join(errs...)
}
