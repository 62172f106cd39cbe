package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/bench/report"
	"ashlar/placement/layout"
	"ashlar/placement/topology"
	"ashlar/tools/sim"
)

func simCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "sim", Short: "Simulate data placement for a cluster of any size"}
	cmd.AddCommand(simPlacementCommand())
	return cmd
}

func simPlacementCommand() *cobra.Command {
	c := sim.Cluster{Zones: 3, Racks: 30, Hosts: 400, Disks: 7500, Large: ashlar.Code{K: 8, M: 4}}
	rates := sim.Rates{Disk: 50e6, Host: 1e9, Budget: topology.MoveBytesPerDisk}
	sizes, used, share, asJSON := []string{"16TB", "20TB"}, 70, 100, false
	cmd := &cobra.Command{
		Use:   "placement",
		Short: "Show how evenly data would be spread, and how much moves after changes",
		Long: `Show how evenly data would be spread, and how much moves after changes.

The placement quorum's own code lays out a new cluster. Then disks, hosts and racks are removed
or added, and as few positions as possible move to other disks. The time to full redundancy
follows from the rates that you give, for the busiest disk, network or budget. The hosts of the
surviving pieces share a rebuild, and read as many pieces as the erasure code has data pieces.
The new disk writes each piece and reads it back.

This is an estimate for planning. For a running cluster, use "ashlar plan".`,
		Example: "  ashlar sim placement --hosts 12 --racks 6 --disks 144 --sizes 20TB --groups 4096",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, s := range sizes {
				var n int64
				if err := (sizeFlag{&n}).Set(s); err != nil {
					return withCode(exitUsage, err)
				}
				c.Sizes = append(c.Sizes, n)
			}
			if share < 1 || share > 100 {
				return withCode(exitUsage, fmt.Errorf("--share %d: want 1 to 100 percent", share))
			}
			shared := func(rate int64) int64 { return rate/100*int64(share) + rate%100*int64(share)/100 } // rate*share may overflow
			rates := sim.Rates{Disk: shared(rates.Disk), Host: shared(rates.Host), Budget: rates.Budget}
			if !cmd.Flags().Changed("groups") {
				c.Groups = max(4096, layout.GroupsFor(c.Disks, max(c.Large.Pieces(), 3)))
			}
			r, err := sim.Placement(c, float64(used)/100, rates)
			if err != nil {
				return withCode(exitUsage, err)
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
			}
			return renderPlacement(cmd.OutOrStdout(), r, rates)
		},
	}
	f := cmd.Flags()
	f.IntVar(&c.Zones, "zones", c.Zones, "number of zones")
	f.IntVar(&c.Racks, "racks", c.Racks, "number of racks, in all zones")
	f.IntVar(&c.Hosts, "hosts", c.Hosts, "number of hosts")
	f.IntVar(&c.Disks, "disks", c.Disks, "number of disks")
	f.StringSliceVar(&sizes, "sizes", sizes, "sizes of the disks, assigned in rotation")
	f.IntVar(&c.Groups, "groups", c.Groups, "number of placement groups, a power of two (default: as a new cluster chooses)")
	f.Var(textFlag{&c.Large}, "code", "erasure code of large objects")
	f.IntVar(&used, "used", used, "how full the disks are, in percent")
	f.Var(sizeFlag{&rates.Disk}, "disk-rate", "bytes per second that a disk spends on moves")
	f.Var(sizeFlag{&rates.Host}, "host-rate", "bytes per second of a host's network")
	f.Var(sizeFlag{&rates.Budget}, "budget", "bytes per second that a host spends on moves, for each of its disks")
	f.IntVar(&share, "share", share, "how much of both rates is for repair and moves, in percent")
	f.BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}

func renderPlacement(out io.Writer, r *sim.Report, rates sim.Rates) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%d disks on %d hosts, %d groups: planned in %s, the map has %s\n", r.Disks, r.Hosts, r.Groups, seconds(r.Table.Planned), report.Size(int64(r.MapBytes)))
	fmt.Fprintf(w, "the fullest disk has %.3f of the mean for its size; %d groups break the zone rule\n", r.Table.Fullest, r.Table.Breaches)
	fmt.Fprintf(w, `when one position changes, each host and gateway is sent %d bytes

`, r.SeatBytes)
	fmt.Fprintf(w, "At %s/s of each disk and %s/s of each host's network:\n", report.Size(rates.Disk), report.Size(rates.Host))
	fmt.Fprintln(w, "WHEN\tPOSITIONS MOVED\tLEAST POSSIBLE\tBYTES\tDONE AFTER\tLIMITED BY\tFULLEST\tVIOLATIONS\tPLANNED IN")
	for _, c := range r.Changes {
		fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%s\t%.3f\t%d\t%s\n", c.What, c.Moved, c.Least, report.Size(c.Bytes),
			strings.TrimSuffix(max(c.Took.Round(time.Minute), time.Minute).String(), "0s"), c.Limit, c.Fullest, c.Breaches, seconds(c.Planned))
	}
	return w.Flush()
}

func seconds(d time.Duration) string { return d.Round(10 * time.Millisecond).String() }
