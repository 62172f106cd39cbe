package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/smart"
	"ashlar/placement/health"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/disks/drives"
)

func diskCommand() *cobra.Command {
	return group("disk", "Show, test, claim, replace, grow, drain and release disks",
		diskStatusCommand(), diskListCommand(), diskClaimCommand(), diskTestCommand(), diskGrowCommand(), diskConvertCommand(), diskReleaseCommand(), diskLocateCommand(), diskReplaceCommand(), diskClearCommand(), diskUdevCommand(), diskDrainCommand(), diskMediumCommand(), smartCommand())
}

func diskListCommand() *cobra.Command {
	var all bool
	var smartDir, config string
	cmd := &cobra.Command{
		Use:   "list [FILE...]",
		Short: "List this host's devices and whether Ashlar can use them",
		Long: `List this host's devices and whether Ashlar can use them.

Without --all, only claimed and blank devices are listed. The directories and regular files in
"disks" of the daemon's configuration count as devices, and so do those that you name.

A disk of the cluster is always listed, with its health as its state. If the cluster does not
respond, the state is "ours".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := loadConfig[daemon.Config](config)
			switch {
			case err == nil:
			case cmd.Flags().Changed("config"):
				return err
			case !drives.Missing(config): // before setup there is none
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the configured directories are not listed: %v\n", err)
			}
			if err := drives.CheckResponding(args...); err != nil {
				return err
			}
			places, _, err := drives.Places(cfg.Disks)
			stateIfAbsent := "not found"
			if err != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the list is not complete: %v\n", err)
				stateIfAbsent = "unknown"
			}
			found, err := diskmgr.Discover(cmd.Context(), diskmgr.DiscoverOptions{Files: drives.WithConfigured(args, places)})
			if err != nil {
				return err
			}
			found = append(found, diskmgr.Examine(cmd.Context(), drives.Mapped(places, nil), ashlar.ClusterID{})...)
			rows := []diskRow{}
			for _, f := range found {
				rows = append(rows, newDiskRow(f, smartDir))
			}
			if len(cfg.Placement) > 0 {
				reports, err := (&drives.Host{Config: cfg}).Reports(cmd.Context())
				if err != nil {
					fmt.Fprintf(cmd.ErrOrStderr(), "warning: the health of the disks is not known: %v\n", err)
				}
				rows = withHealth(rows, reports, stateIfAbsent)
			}
			rows = slices.DeleteFunc(rows, func(r diskRow) bool { return !all && !r.usable && r.Health == "" })
			return printWith(cmd, rows, printDisks)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also list unusable devices, with the reason")
	cmd.Flags().StringVar(&config, "config", daemonConfig, "configuration of the daemon on this host")
	cmd.Flags().StringVar(&smartDir, "smart-dir", smart.Dir, "`DIR` with the results of ashlar disk smart")
	return addJSON(cmd)
}

// diskRow is one line of the list.
type diskRow struct {
	Slot   string `json:"slot"`
	Device string `json:"device"`
	Serial string `json:"serial"`
	Model  string `json:"model"`
	Bytes  int64  `json:"bytes"`
	State  string `json:"state"`
	// Disk is the name in the label of a disk that is ours.
	Disk string `json:"disk,omitempty"`
	Why  string `json:"why,omitempty"`
	// Smart is what the disk said of itself lately, if it was asked.
	Smart *smart.Facts `json:"smart,omitempty"`
	// Health is the disk's state in the cluster, such as "healthy" or "failed".
	Health string `json:"health,omitempty"`

	id     ashlar.DiskID
	usable bool
}

// withHealth adds what the cluster knows. A disk whose label was not found gets a row of its own with
// stateIfAbsent, because another drive may have its path by now.
func withHealth(rows []diskRow, reports []health.Disk, stateIfAbsent string) []diskRow {
	for _, d := range reports {
		i := slices.IndexFunc(rows, func(r diskRow) bool { return r.id == d.ID })
		if i < 0 {
			i = len(rows)
			rows = append(rows, diskRow{Slot: d.Drive.Slot, Serial: d.Drive.Serial, Bytes: int64(d.Bytes), State: stateIfAbsent, Disk: d.Name})
		}
		rows[i].Health = cmp.Or(d.State, d.Code, "healthy")
		rows[i].Why = cmp.Or(d.Why, d.Code, rows[i].Why)
	}
	return rows
}

func newDiskRow(f diskmgr.Found, smartDir string) diskRow {
	row := diskRow{
		Slot: f.Device.Slot, Device: f.Device.Path, Serial: f.Device.Serial, Model: f.Device.Model,
		Bytes: f.Device.Bytes, State: f.State.String(), Disk: f.Label.Name, Why: f.Advice(),
		id: f.Label.Disk, usable: f.State == diskmgr.Blank || f.State == diskmgr.Ours,
	}
	if why := drives.Caution(f); why != "" {
		row.Why = "it " + why + ", and may hold data"
	}
	if drives.UnknownContent(f) != "" {
		row.Why += ": claim with --accept-erasure " + diskmgr.ConsentName(f.Device)
	}
	if facts, ok := smart.Read(smartDir, f.Label.Disk.String(), time.Now()); ok {
		row.Smart = &facts
	}
	return row
}

func printDisks(out io.Writer, rows []diskRow) error {
	w := ui.NewTable(out)
	w.Line("SLOT\tDEVICE\tSERIAL\tMODEL\tSIZE\tSTATE\tDISK\tSMART\tWHY")
	for _, r := range rows {
		smart := ""
		if r.Smart != nil {
			smart = r.Smart.Summary()
		}
		w.Line("%s\t%s\t%s\t%s\t%.1f GB\t%s\t%s\t%s\t%s",
			dash(r.Slot), dash(r.Device), dash(r.Serial), dash(r.Model), float64(r.Bytes)/1e9, cmp.Or(r.Health, r.State), dash(r.Disk), dash(smart), r.Why)
	}
	return w.Flush()
}

func dash(s string) string { return cmp.Or(s, "–") }
