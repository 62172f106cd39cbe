package main

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"ashlar/placement/health"
)

func eventsCommand() *cobra.Command {
	var (
		quorum quorumFlags
		asJSON bool
	)
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show recent cluster events",
		Long: `Show recent cluster events, newest first.

Events are health codes that were raised or cleared, disk failures, rebuilds, moves and
administrative commands. The placement quorum keeps the last 300.`,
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
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(h.Latest())
			}
			return health.RenderEvents(cmd.OutOrStdout(), h.Latest())
		},
	}
	quorum.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print one line of JSON")
	return cmd
}
