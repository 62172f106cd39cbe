package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/disks/diskstatus"
)

func scrubCommand() *cobra.Command {
	start := sendsScrub(&diskstatus.Scrub{Start: true}, &cobra.Command{
		Use:   "start [HOST | DISK]...",
		Short: "Verify every stored byte now",
		Long: `Verify every stored byte now, on the named hosts and disks or on all.

The pass runs as fast as scrub-bytes-per-second in daemon.toml allows, and clients have priority.
If such a pass is running, the new one follows it. The command also ends a pause.`,
		Example: "  ashlar scrub start\n  ashlar scrub start b1/d02",
	})
	resume := sendsScrub(&diskstatus.Scrub{}, &cobra.Command{
		Use:     "resume [HOST | DISK]...",
		Short:   "Continue a paused scrub where it stopped",
		Example: "  ashlar scrub resume",
	})
	return group("scrub", "Start, pause and resume the verification of disks", start, scrubPauseCommand(), resume)
}

func scrubPauseCommand() *cobra.Command {
	var scrub diskstatus.Scrub
	cmd := &cobra.Command{
		Use:   "pause [HOST | DISK]...",
		Short: "Pause the scrub for a time",
		Long: `Pause the scrub for a time, on the named hosts and disks or on all.

The pause survives restarts, and the status shows SCRUB_PAUSED. Repairs continue, but the passes
that follow damage or a rebuild wait too. A disk that is added later is not paused. Afterwards the
scrub runs at full speed until it has caught up.`,
		Example: "  ashlar scrub pause --for 8h",
		PreRunE: func(*cobra.Command, []string) error {
			if scrub.Pause <= 0 {
				return exit.Errorf(exit.Usage, "--for is 0: want a duration such as 8h; `ashlar scrub resume` ends a pause")
			}
			return nil
		},
	}
	cmd.Flags().DurationVar(&scrub.Pause, "for", 24*time.Hour, "how long the pause lasts, up to 30d")
	return sendsScrub(&scrub, cmd)
}

func sendsScrub(scrub *diskstatus.Scrub, cmd *cobra.Command) *cobra.Command {
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, names []string) error {
		if err := scrub.Send(ctx, q, names); err != nil {
			return err
		}
		return render(cmd, scrub)
	})
}
