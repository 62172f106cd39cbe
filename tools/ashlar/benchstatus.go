package main

import (
	"time"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cluster/statusbench"
)

// withStatusBench adds `bench status`, which package bench cannot hold: it runs a placement member.
func withStatusBench(bench *cobra.Command) *cobra.Command {
	var o statusbench.Options
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Measure how long the status of a large cluster takes",
		Long: `Measure how long the status of a large cluster takes.

The command starts its own placement member on loopback, and sends it the heartbeats of modelled
hosts. It then requests the status ten times a second. One disk fails halfway. No existing
cluster is contacted.`,
		Example: "  ashlar bench status --host-count 48 --duration 10s",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := statusbench.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			return render(cmd, r)
		},
	}
	f := cmd.Flags()
	f.IntVar(&o.Hosts, "host-count", 400, "number of hosts, in three zones")
	f.IntVar(&o.DisksPerHost, "disks-per-host", 19, "number of disks in each host")
	f.DurationVar(&o.Duration, "duration", 30*time.Second, "length of the measurement")
	bench.AddCommand(addJSON(cmd))
	return bench
}
