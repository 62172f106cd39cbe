package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/topology"
)

func shardAddCommand() *cobra.Command {
	var (
		quorum quorumFlags
		total  int
		wait   bool
	)
	cmd := &cobra.Command{
		Use:   "add --to NUMBER",
		Short: "Add metadata shards to the running cluster",
		Long: `Add metadata shards to the running cluster.

The cluster adds shards automatically as hosts and objects grow; use this command to prepare for
a large import. New buckets use the new shards as soon as these have started, and partitions move
there from shards that are large. Shards cannot be removed. It is safe to repeat the command.`,
		Example: "  ashlar shard add --to 32 --wait",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !cmd.Flags().Changed("to") {
				return withCode(exitUsage, errors.New("want --to with the number of shards afterwards, for example --to 32"))
			}
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			epoch, err := c.AddShards(cmd.Context(), total)
			switch {
			case ashlar.Is(err, ashlar.Denied):
				return withCode(exitRefused, err)
			case ashlar.Is(err, ashlar.Invalid):
				return withCode(exitUsage, err)
			case err != nil:
				return err
			}
			if wait {
				ctx, cancel := context.WithTimeout(cmd.Context(), shardMoveMax)
				defer cancel()
				go func() { _ = c.Run(ctx) }() // ends with ctx
				if _, err := c.Wait(ctx, func(m *topology.Map) bool { return m != nil && m.Epoch >= epoch && m.StartedShards() >= total }); err != nil {
					return withCode(exitTimedOut, errors.New("the shards were added and have not all started: see `ashlar shard list`"))
				}
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The cluster has %d metadata shards.\n", total)
			return err
		},
	}
	quorum.add(cmd)
	cmd.Flags().IntVar(&total, "to", 0, "number of shards afterwards")
	cmd.Flags().BoolVar(&wait, "wait", false, "return when all shards accept writes")
	return cmd
}
