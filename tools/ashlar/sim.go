package main

import (
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/placement/layout"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/sim"
)

func simCommand() *cobra.Command {
	return group("sim", "Simulate data placement for a cluster of any size", simPlacementCommand())
}

func simPlacementCommand() *cobra.Command {
	c := sim.Cluster{Zones: 3, Racks: 30, Hosts: 400, Disks: 7500, Large: ashlar.Code{K: 8, M: 4}, PieceBytes: 2 * ashlar.MiB}
	rates := sim.Rates{Disk: health.HardDiskRate, Host: 1e9}
	sizes, used, share := []string{"16TB", "20TB"}, 70, 100
	cmd := &cobra.Command{
		Use:   "placement",
		Short: "Show how evenly data would be spread, and how much moves after changes",
		Long: `Show how evenly data would be spread, and how much moves after changes.

The placement quorum's own code lays out a new cluster. Then disks, hosts and racks are removed
or added, and as few positions as possible move to other disks. The time to full redundancy
follows from the rates that you give, for the busiest disk, network or budget. The hosts of the
surviving pieces share a rebuild, and read as many pieces as the erasure code has data pieces.
A move also reads each piece back. The defaults are those of idle hard disks with large objects.

This is an estimate for planning. For a running cluster, use "ashlar plan".`,
		Example: "  ashlar sim placement --hosts 12 --racks 6 --disks 144 --sizes 20TB --groups 4096",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, s := range sizes {
				n, err := ashlar.ParseSize(s)
				if err != nil {
					return exit.With(exit.Usage, err)
				}
				c.Sizes = append(c.Sizes, n)
			}
			if share < 1 || share > 100 {
				return exit.Errorf(exit.Usage, "--share %d: want 1 to 100 percent", share)
			}
			shared := func(rate int64) int64 { return rate/100*int64(share) + rate%100*int64(share)/100 } // rate*share may overflow
			rates := sim.Rates{Disk: shared(rates.Disk), Host: shared(rates.Host), Budget: rates.Budget}
			if !cmd.Flags().Changed("groups") {
				c.Groups = max(4096, layout.GroupsFor(c.Disks, max(c.Large.Pieces(), 3)))
			}
			r, err := sim.Placement(c, float64(used)/100, rates)
			if err != nil {
				return exit.With(exit.Usage, err)
			}
			return printWith(cmd, r, func(w io.Writer, r *sim.Report) error { return renderPlacement(w, r, rates) })
		},
	}
	f := cmd.Flags()
	f.IntVar(&c.Zones, "zones", c.Zones, "number of zones")
	f.IntVar(&c.Racks, "racks", c.Racks, "number of racks, in all zones")
	f.IntVar(&c.Hosts, "hosts", c.Hosts, "number of hosts")
	f.IntVar(&c.Disks, "disks", c.Disks, "number of disks")
	f.StringSliceVar(&sizes, "sizes", sizes, "sizes of the disks, assigned in rotation")
	acceptSizes(cmd, "sizes")
	f.IntVar(&c.Groups, "groups", c.Groups, "number of placement groups, a power of two (default: as a new cluster chooses)")
	f.Var(textFlag{&c.Large}, "code", "erasure code of large objects")
	f.IntVar(&used, "used", used, "how full the disks are, in percent")
	f.Var(sizeFlag{&rates.Disk}, "disk-rate", "bytes per second that a disk spends on moves")
	f.Var(sizeFlag{&rates.Host}, "host-rate", "bytes per second of a host's network")
	f.Var(sizeLimitFlag{sizeFlag{&rates.Budget}}, "budget", "bytes per second that a host spends on moves, for each of its disks; 0 is no limit")
	f.Var(sizeFlag{&c.PieceBytes}, "piece-size", "mean size of a piece; short ones take longer for each byte")
	f.IntVar(&share, "share", share, "percentage of --disk-rate and --host-rate that rebuilds and moves may use")
	return addJSON(cmd)
}

func renderPlacement(out io.Writer, r *sim.Report, rates sim.Rates) error {
	w := ui.NewTable(out)
	w.Line("%d disks on %d hosts, %d groups: planned in %s, the map has %s", r.Disks, r.Hosts, r.Groups, seconds(r.Table.Planned), ashlar.FormatSize(r.MapBytes))
	w.Line("the fullest disk has %.3f of the mean for its size; %d groups break the zone rule", r.Table.Fullest, r.Table.Breaches)
	w.Line("when one position changes, each host and gateway is sent %d bytes\n", r.SeatBytes)
	w.Line("At %s/s of each disk and %s/s of each host's network:", ashlar.FormatSize(rates.Disk), ashlar.FormatSize(rates.Host))
	w.Line("WHEN\tPOSITIONS MOVED\tLEAST POSSIBLE\tBYTES\tDONE AFTER\tLIMITED BY\tFULLEST\tVIOLATIONS\tPLANNED IN")
	for _, c := range r.Changes {
		w.Line("%s\t%d\t%d\t%s\t%s\t%s\t%.3f\t%d\t%s", c.What, c.Moved, c.Least, ashlar.FormatSize(c.Bytes),
			strings.TrimSuffix(max(c.Took.Round(time.Minute), time.Minute).String(), "0s"), c.Limit, c.Fullest, c.Breaches, seconds(c.Planned))
	}
	return w.Flush()
}

func seconds(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
