package main

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/placement/health"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/rebalance"
)

func shardCommand() *cobra.Command {
	return group("shard", "List and add metadata shards, and move their replicas",
		shardListCommand(), shardAddCommand(), shardMoveCommand(), shardAcceptRollbackCommand())
}

func shardListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the metadata shards: their state, leaders and replicas",
		Args:  cobra.NoArgs,
	}
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		shards, err := q.Shards(ctx)
		if err != nil {
			return err
		}
		return printWith(cmd, shards, health.RenderShards)
	})
}

func shardMoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move SHARD --from-host HOST --to-host HOST",
		Short: "Move a replica of a metadata shard to another host",
		Long: `Move a replica of a metadata shard to another host.

The new replica is filled first and then replaces the old one atomically. Reads and writes
continue. A move that would make the shard less safe is rejected with the reason and exit
code 3. If you repeat the command, it succeeds and starts no second move.`,
		Example: "  ashlar shard move 3 --from-host b1 --to-host b2 --wait",
		Args:    exactArgs(1, "the number of a shard, for example 3"),
	}
	from := cmd.Flags().String("from-host", "", "host that has the replica")
	to := cmd.Flags().String("to-host", "", "host that receives it")
	wait := cmd.Flags().Bool("wait", false, "return when the old replica has stopped voting, or fail after 10 minutes")
	var shard ashlar.ShardID
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		if shard, err = parseShard(args[0]); err != nil || *from == "" || *to == "" {
			return exit.Errorf(exit.Usage, "want the number of a shard, --from-host HOST and --to-host HOST")
		}
		return nil
	}
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		moved, err := rebalance.MoveReplica(ctx, q.Client, shard, *from, *to, *wait)
		if err != nil {
			return err
		}
		word := "requested; see `ashlar shard list`"
		if moved.Done {
			word = "done"
		}
		return printResult(cmd, moved, fmt.Sprintf("shard %d: replica %d on %s in the place of the one on %s: %s\n", shard, moved.Replica, *to, *from, word))
	})
}

func parseShard(arg string) (ashlar.ShardID, error) {
	n, err := strconv.ParseUint(arg, 10, 32)
	if err != nil {
		return 0, exit.Errorf(exit.Usage, "%q is not the number of a shard: see `ashlar shard list`", arg)
	}
	return ashlar.ShardID(n), nil
}

func shardAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add --total NUMBER",
		Short: "Add metadata shards to the running cluster",
		Long: `Add metadata shards to the running cluster.

The cluster adds shards automatically as hosts and objects grow; use this command to prepare for
a large import. New buckets use the new shards as soon as these have started, and partitions move
there from shards that are large. Shards cannot be removed, so a total below the present number is
rejected. With the present number, the command succeeds and changes nothing.`,
		Example: "  ashlar shard add --total 32 --wait",
		Args:    cobra.NoArgs,
	}
	total := cmd.Flags().Int("total", 0, "number of shards afterwards")
	wait := cmd.Flags().Bool("wait", false, "return when all shards accept writes, or fail after 10 minutes")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if !cmd.Flags().Changed("total") {
			return exit.Errorf(exit.Usage, "want --total with the number of shards afterwards, for example --total 32")
		}
		return nil
	}
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, _ []string) error {
		if err := rebalance.AddShards(ctx, q, *total, *wait); err != nil {
			return err
		}
		return say(cmd, "The cluster has %d metadata shards.\n", *total)
	})
}

func shardAcceptRollbackCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept-rollback SHARD",
		Short: "Continue a metadata shard from old copies of its replicas",
		Long: `Continue a metadata shard from old copies of its replicas.

Use it only if the status names the shard, the newer state directories are gone, and
"ashlar recover" cannot read the journal on the data disks.
Every change after the copies were made is lost permanently. Objects written since then
disappear, objects deleted since then are listed again, and objects that were rewritten or
transitioned since then are unreadable. The data written since is kept until "ashlar gc release".

This also gives up the changes on disks and replicas that are offline now: they are discarded
without a warning when they return. "ashlar recover" gives up only what it has seen.
If the shard only waits for disks, this command ends the wait, and gives up only the changes
that those disks may have. Do not use it while the status tells you to wait for the shard.`,
		Example: "  ashlar shard accept-rollback 3",
		Args:    exactArgs(1, "the number of a shard, for example 3"),
	}
	var shard ashlar.ShardID
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		shard, err = parseShard(args[0])
		return err
	}
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, _ []string) error {
		if err := q.AcceptRollback(ctx, shard); err != nil {
			return exit.ByKind(err)
		}
		return say(cmd, "shard %d continues with the rows that its replicas have\n", shard)
	})
}
