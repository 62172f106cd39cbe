package main

import (
	"encoding/json"
	"time"

	"github.com/spf13/cobra"
)

func roomCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:     "capacity",
		Aliases: []string{"room"},
		Short:   "Show past usage, and when the cluster will be full",
		Long: `Show past usage, and when the cluster will be full.

The placement quorum keeps samples of the last year, the newest an hour apart. A few are
printed; --json has all.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			h, err := c.History(cmd.Context())
			if err != nil {
				return err
			}
			st, err := c.Status(cmd.Context())
			if err != nil {
				return err
			}
			trend := h.Trend(st, time.Now())
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(trend)
			}
			return trend.Render(cmd.OutOrStdout())
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}
