package main

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/rebalance"
	"ashlar/tools/operate"
)

func partitionCommand() *cobra.Command {
	return group("partition", "List, split and move the partitions of a bucket", asking(&cobra.Command{
		Use: "list BUCKET", Short: "List the partitions of a bucket, and the splits, moves and merges in progress", Args: exactArgs(1, "a bucket"),
	}, operate.BucketPartitions, &operate.Partitions{}, nil), partitionSplitCommand(), partitionMoveCommand(), partitionCancelCommand())
}

// changingPartitions makes cmd begin changes as fast as the gateways work on them, and print the partitions.
func changingPartitions(cmd *cobra.Command, changes func(args []string, now *operate.Partitions) ([][]string, error)) *cobra.Command {
	addTargetFlags(addJSON(cmd))
	wait := cmd.Flags().Bool("wait", false, "return when it is done")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, target := cmd.Context(), targetOf(cmd)
		now, err := rebalance.Partitions(ctx, target, args[0])
		if err != nil {
			return err
		}
		all, err := changes(args[1:], now)
		if err != nil {
			return exit.With(exit.Usage, err)
		}
		merged := now.Merged
		for i, change := range all {
			if now.Merged != merged {
				return fmt.Errorf("a merge has renumbered the partitions after %d of %d changes: see `ashlar partition list`, and name the others one by one", i, len(all))
			}
			switch now, err = rebalance.Partitions(ctx, target, args[0], change...); {
			case err != nil:
			case i < len(all)-1:
				now, err = rebalance.AwaitPartitions(ctx, target, now, max(now.AtOnce-1, 0), progress(cmd))
			case *wait:
				now, err = rebalance.AwaitPartitions(ctx, target, now, 0, progress(cmd))
			}
			if err != nil {
				return err
			}
		}
		return render(cmd, now)
	}
	return cmd
}

func partitionNumber(arg string) error {
	if _, err := strconv.ParseUint(arg, 10, 31); err != nil {
		return fmt.Errorf("%q: want the number of a partition, as `ashlar partition list` shows it", arg)
	}
	return nil
}

func partitionSplitCommand() *cobra.Command {
	var byRange bool
	cmd := changingPartitions(&cobra.Command{
		Use:   "split BUCKET [PARTITION]",
		Short: "Split one partition of a bucket, or each of them once",
		Long: `Split one partition of a bucket, or each of them once.

Partitions split automatically: by key range as they grow, and by hash if they are busy. Without
--by-range, this command splits by hash: use it to prepare for a large import, or to spread a busy
bucket over more hosts. The halves go to the smallest shards. A gateway does the work while the bucket
is in use. A split by hash cannot be undone, and makes listings slower. A key range that becomes
empty merges into the next automatically.`,
		Example: "  ashlar partition split photos --wait",
		Args:    cobra.RangeArgs(1, 2),
	}, func(args []string, now *operate.Partitions) (changes [][]string, err error) {
		split := "split"
		if byRange {
			split = "split-range"
		}
		if len(args) == 1 {
			return [][]string{{split, args[0]}}, partitionNumber(args[0])
		}
		for _, p := range now.Partitions.Partitions {
			if !byRange || p.Versions > 1 || p.Error != "" { // deletes may have emptied a range
				changes = append(changes, []string{split, strconv.Itoa(p.Number)})
			}
		}
		if len(changes) == 0 {
			return nil, errors.New("no partition has two keys, so there is no range to divide: split by hash, without --by-range")
		}
		return changes, nil
	})
	cmd.Flags().BoolVar(&byRange, "by-range", false, "split at the key in the middle, which keeps listings as fast as they are")
	return cmd
}

func partitionMoveCommand() *cobra.Command {
	var to int
	cmd := changingPartitions(&cobra.Command{
		Use:     "move BUCKET PARTITION --to-shard SHARD",
		Short:   "Move a partition of a bucket to another metadata shard",
		Example: "  ashlar partition move photos 2 --to-shard 17 --wait",
		Args:    exactArgs(2, "a bucket and the number of a partition"),
	}, func(args []string, _ *operate.Partitions) ([][]string, error) {
		if to < 0 {
			return nil, errors.New("want --to-shard with the number of a shard, as `ashlar shard list` shows it")
		}
		return [][]string{{"move", args[0], fmt.Sprint(to)}}, partitionNumber(args[0])
	})
	cmd.Flags().IntVar(&to, "to-shard", -1, "shard that receives it")
	return cmd
}

func partitionCancelCommand() *cobra.Command {
	return changingPartitions(&cobra.Command{
		Use:   "cancel BUCKET",
		Short: "Cancel the splits and moves in a bucket while their rows are being copied",
		Args:  exactArgs(1, "a bucket"),
	}, func([]string, *operate.Partitions) ([][]string, error) { return [][]string{{"cancel"}}, nil })
}
