package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"ashlar/placement/health"
	"ashlar/tools/internal/cli/connect"
)

func roomCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "capacity",
		Aliases: []string{"room"},
		Short:   "Show past usage, and when each storage class will be full",
		Long: `Show past usage, and when each storage class will be full.

The placement quorum keeps samples of the last year, the newest an hour apart. A few are
printed; --json has all.`,
		Args: cobra.NoArgs,
	}
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		h, err := q.History(ctx)
		if err != nil {
			return err
		}
		st, err := q.Status(ctx)
		if err != nil {
			return err
		}
		return render(cmd, h.Trend(st, time.Now()))
	})
}

func eventsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show recent cluster events",
		Long: `Show recent cluster events, newest first.

Events are health codes that were raised or cleared, disk failures, rebuilds, moves and
administrative commands. The placement quorum keeps the last 300.`,
		Args: cobra.NoArgs,
	}
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		h, err := q.History(ctx)
		if err != nil {
			return err
		}
		return printWith(cmd, h.Latest(), health.RenderEvents)
	})
}
