package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"ashlar"
)

func shardAcceptRollbackCommand() *cobra.Command {
	var quorum quorumFlags
	cmd := &cobra.Command{
		Use:   "accept-rollback SHARD",
		Short: "Continue a metadata shard from old copies of its replicas",
		Long: `Continue a metadata shard from old copies of its replicas.

Use it only if the status names it, the newer state directories are gone, and "ashlar recover"
cannot read the journal on the data disks.
Every change after the copies were made is lost permanently. Objects written since then
disappear, objects deleted since then are listed again, and objects that were rewritten or
transitioned since then are unreadable. Their data is kept until "ashlar gc release".`,
		Example: "  ashlar shard accept-rollback 3",
		Args:    exactArgs(1, "the number of a shard, for example 3"),
		RunE: func(cmd *cobra.Command, args []string) error {
			n, err := strconv.ParseUint(args[0], 10, 32)
			if err != nil {
				return withCode(exitUsage, fmt.Errorf("%q is not the number of a shard: see `ashlar shard list`", args[0]))
			}
			c, err := quorum.client(cmd.Context())
			if err != nil {
				return err
			}
			defer c.Close()
			switch err := c.AcceptRollback(cmd.Context(), ashlar.ShardID(n)); {
			case ashlar.Is(err, ashlar.Denied):
				return withCode(exitRefused, err)
			case ashlar.Is(err, ashlar.Invalid):
				return withCode(exitUsage, err)
			case err != nil:
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "shard %d continues with the rows that its replicas have\n", n)
			return err
		},
	}
	quorum.add(cmd)
	return cmd
}
