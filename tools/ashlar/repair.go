package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ashlar"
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
	var ask askFlags
	var now, check bool
	cmd := ask.command(&cobra.Command{
		Use:   "report",
		Short: "Count stripes by their pieces, and list unreadable objects and running repairs",
		Long: `Count stripes by their pieces, and list unreadable objects and running repairs.

The hosts count all stripes once a day, and the report shows when. With --now they count again,
and missing pieces are queued for repair.`,
		Args: cobra.NoArgs,
	}, operate.RepairReport, nil, nil)
	cmd.Flags().BoolVar(&now, "now", false, "count now, and wait for the result")
	cmd.Flags().BoolVar(&check, "check", false, "exit with 10 if stripes lack pieces, and 11 if one has no spare piece, is unreadable or was never counted")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var args []string
		if now {
			args = operate.NewCount(ashlar.NewID())
		}
		b, r, err := ask.repairs(cmd.Context(), args, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		if ask.asJSON {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", b)
		} else {
			err = r.Render(cmd.OutOrStdout())
		}
		switch {
		case err != nil || !check || r.Verdict == operate.StripesWhole:
			return err
		case r.Verdict == operate.StripesDegraded:
			return withCode(exitDegraded, errors.New(""))
		}
		return withCode(exitAtRisk, errors.New(""))
	}
	return cmd
}

// repairs asks until the count has ended, and tells how far it is.
func (f *askFlags) repairs(ctx context.Context, args []string, progress io.Writer) ([]byte, *operate.Repairs, error) {
	pause, told := 100*time.Millisecond, time.Now()
	for {
		b, err := f.ask(ctx, operate.RepairReport, args)
		if err != nil {
			return nil, nil, err
		}
		r := &operate.Repairs{}
		if err := json.Unmarshal(b, r); err != nil {
			return nil, nil, err
		}
		if len(args) == 0 || !r.Count.Ended.IsZero() {
			return b, r, nil
		}
		if time.Since(told) >= progressEvery {
			told = time.Now()
			fmt.Fprintf(progress, "counted %d of %d ranges of stripes\n", r.Count.Done, r.Count.Ranges)
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, 5*time.Second)
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}
