package main

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ashlar/daemon"
	"ashlar/diskmgr"
	"ashlar/diskmgr/smart"
	"ashlar/tools/internal/drives"
	"ashlar/tools/internal/ui"
)

func diskCommand() *cobra.Command {
	return group("disk", "List, claim, locate, replace, clear and drain disks",
		diskStatusCommand(), diskListCommand(), diskClaimCommand(), diskGrowCommand(), diskLocateCommand(), diskReplaceCommand(), diskClearCommand(), diskUdevCommand(), diskDrainCommand(), diskMediumCommand(), smartCommand())
}

func diskListCommand() *cobra.Command {
	var all bool
	var smartDir, config string
	cmd := &cobra.Command{
		Use:   "list [FILE...]",
		Short: "List this host's devices and whether Ashlar can use them",
		Long: `List this host's devices and whether Ashlar can use them.

Without --all, only claimed and blank devices are listed. The directories and regular files in
"disks" of the daemon's configuration count as devices, and so do those that you name.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg, err := loadConfig[daemon.Config](config)
			switch {
			case err == nil:
			case cmd.Flags().Changed("config"):
				return err
			case !drives.Missing(config): // before setup there is none
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: the configured directories are not listed: %v\n", err)
			}
			found, err := diskmgr.Discover(cmd.Context(), diskmgr.DiscoverOptions{Files: drives.WithConfigured(args, cfg.Disks)})
			if err != nil {
				return err
			}
			rows := []diskRow{}
			for _, f := range found {
				if all || f.State == diskmgr.Blank || f.State == diskmgr.Ours {
					rows = append(rows, newDiskRow(f, smartDir))
				}
			}
			return printWith(cmd, rows, printDisks)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "also list unusable devices, with the reason")
	cmd.Flags().StringVar(&config, "config", "/etc/ashlar/daemon.toml", "configuration of the daemon on this host")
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
}

func newDiskRow(f diskmgr.Found, smartDir string) diskRow {
	row := diskRow{
		Slot: f.Device.Slot, Device: f.Device.Path, Serial: f.Device.Serial, Model: f.Device.Model,
		Bytes: f.Device.Bytes, State: f.State.String(), Disk: f.Label.Name, Why: f.Advice(),
	}
	if facts, ok := smart.Read(smartDir, cmp.Or(f.Label.Serial, f.Device.Serial), time.Now()); ok {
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
			dash(r.Slot), r.Device, dash(r.Serial), dash(r.Model), float64(r.Bytes)/1e9, r.State, dash(r.Disk), dash(smart), r.Why)
	}
	return w.Flush()
}

func dash(s string) string { return cmp.Or(s, "–") }
