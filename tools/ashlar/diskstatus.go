package main

import (
	"context"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/disks/diskstatus"
)

func diskStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status [HOST | DISK]...",
		Short: "Show the state of all disks of the cluster, faulty ones first",
		Long: `Show the state of all disks of the cluster, faulty ones first.

PLACE is the zone, the rack and the drive bay. READ, WRITE and CKSUM count the errors since
"ashlar disk clear". R/W/F is the mean latency of reads, writes and flushes, in the last 30
seconds that had any. SCRUB is the end of the last full pass. REBUILD is what has yet to be
rebuilt or moved, from the disk or to it. A dash stands for what is not known now.

With more than 48 disks, it lists the first faulty ones and sums up the others by host. Name
hosts or disks, or add --all, to see every row. --json always has every row.`,
		Example: "  ashlar disk status\n  ashlar disk status b1 c1/d02",
	}
	all := cmd.Flags().Bool("all", false, "also list the healthy disks of a large cluster")
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, names []string) error {
		report, err := diskstatus.Read(ctx, q, names, *all)
		if err != nil {
			return err
		}
		return render(cmd, report)
	})
}
