package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cluster/zonebench"
)

// withZonesBench adds `bench zones`, which package bench cannot hold: it joins the processes of a dev cluster.
func withZonesBench(bench *cobra.Command) *cobra.Command {
	var o zonebench.Options
	cmd := &cobra.Command{
		Use:   "zones DIR",
		Short: "Count the round trips between zones that each S3 operation takes",
		Long: `Count the round trips between zones that each S3 operation takes.

The command starts its own cluster below DIR: three zones with one host each, 4+2, encryption and
internal TLS. One client sends its requests in turn, with a delay between the zones and without.
The difference is shown in round trips, as a mean and for the first request. The command also
reports failed requests, and hosts that were marked down. It needs root for network namespaces.
No existing cluster is contacted.`,
		Example: "  ashlar bench zones /var/tmp --round-trip 50ms --loss-percent 1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Dir, o.Progress = args[0], func(text string) { fmt.Fprintln(cmd.ErrOrStderr(), text) }
			r, err := zonebench.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			return render(cmd, r)
		},
	}
	f := cmd.Flags()
	f.DurationVar(&o.RoundTrip, "round-trip", 100*time.Millisecond, "round-trip time between any two zones")
	f.Float64Var(&o.LossPercent, "loss-percent", 0, "share of the packets that are lost between the client's zone and one other")
	f.StringVar(&o.CongestionControl, "congestion-control", "", "TCP's `ALGORITHM` between zones, such as cubic or bbr (default: this machine's)")
	f.IntVar(&o.Requests, "requests", 24, "measured requests for each operation")
	f.DurationVar(&o.Pause, "pause", 0, "idle time before each delayed request")
	f.StringVar(&o.Program, "program", "", "ashlar binary to run the cluster with (default this one)")
	bench.AddCommand(addJSON(cmd))
	return bench
}
