package main

import (
	"time"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/operate"
)

func repairCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "repair",
		Short: "Report missing pieces and repair progress",
		Long: `Report missing pieces and repair progress.

Repairs start automatically.`,
	}
	cmd.AddCommand(repairReportCommand())
	return cmd
}

func repairReportCommand() *cobra.Command {
	var now, check bool
	cmd := &cobra.Command{
		Use:   "report",
		Short: "Count stripes by their pieces, and list unreadable objects and running repairs",
		Long: `Count stripes by their pieces, and list unreadable objects and running repairs.

The hosts count all stripes once a day, and the report shows when. With --now they count again,
and missing pieces are queued for repair.

The report begins with one of these:
  WHOLE        every stripe has all its pieces on responding disks
  DEGRADED     pieces are missing, but every stripe can lose one more
  AT RISK      a stripe cannot lose another piece
  UNREADABLE   a stripe has too few pieces on responding disks; --json lists up to 100 objects
  INCOMPLETE   no missing piece was seen, but some metadata could not be read
  NOT COUNTED  no count has finished yet`,
		Args: cobra.NoArgs,
	}
	addTargetFlags(addJSON(cmd))
	cmd.Flags().BoolVar(&now, "now", false, "count now, and wait for the result")
	cmd.Flags().BoolVar(&check, "check", false, "exit with 10 for DEGRADED, and 11 for AT RISK, UNREADABLE, INCOMPLETE and NOT COUNTED")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var args []string
		if now {
			args = operate.NewCount(ashlar.NewID())
		}
		b, r, err := awaitCount(cmd, args)
		if err == nil {
			err = printResponse(cmd, r, b)
		}
		switch {
		case err != nil || !check || r.Verdict == operate.StripesWhole:
			return err
		case r.Verdict == operate.StripesDegraded:
			return exit.Silently(exit.Degraded)
		}
		return exit.Silently(exit.AtRisk)
	}
	return cmd
}

// awaitCount asks for the report until the count that args name has ended.
func awaitCount(cmd *cobra.Command, args []string) ([]byte, *operate.Repairs, error) {
	bar := progress(cmd)
	defer bar.Clear()
	for range (ashlar.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}).Attempts(cmd.Context()) {
		r := &operate.Repairs{}
		b, err := targetOf(cmd).Ask(cmd.Context(), r, operate.RepairReport, args...)
		if err != nil || len(args) == 0 || !r.Count.Ended.IsZero() {
			return b, r, err
		}
		bar.Set(uint64(r.Count.Done), uint64(r.Count.Ranges), "counted %d of %d ranges of stripes", r.Count.Done, r.Count.Ranges)
	}
	return nil, nil, cmd.Context().Err()
}
