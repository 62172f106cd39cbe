package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ashlar/tools/operate"
)

func partitionCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "partition", Short: "List, split and move the partitions of a bucket"}
	var list askFlags
	cmd.AddCommand(list.command(&cobra.Command{
		Use: "list BUCKET", Short: "List the partitions of a bucket, and a split or move in progress", Args: exactArgs(1, "a bucket"),
	}, operate.BucketPartitions, nil, func() rendered { return &operate.Partitions{} }))
	cmd.AddCommand(partitionSplitCommand(), partitionMoveCommand(), partitionCancelCommand())
	return cmd
}

// partitionFlags are those of the commands that change partitions.
type partitionFlags struct {
	askFlags
	wait bool
}

// command makes cmd begin changes one after the other, and print the partitions.
func (f *partitionFlags) command(cmd *cobra.Command, changes func(args []string, now *operate.Partitions) ([][]string, error)) *cobra.Command {
	f.askFlags.command(cmd, operate.BucketPartitions, nil, nil)
	cmd.Flags().BoolVar(&f.wait, "wait", false, "return when it is done")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		now, err := f.change(cmd, args[0])
		if err != nil {
			return err
		}
		all, err := changes(args[1:], now)
		if err != nil {
			return withCode(exitUsage, err)
		}
		for i, change := range all {
			if now, err = f.change(cmd, args[0], change...); err == nil && (f.wait || i < len(all)-1) {
				now, err = f.await(cmd, now)
			}
			if err != nil {
				return err
			}
		}
		if f.asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(now)
		}
		return now.Render(cmd.OutOrStdout())
	}
	return cmd
}

func (f *partitionFlags) change(cmd *cobra.Command, bucket string, change ...string) (*operate.Partitions, error) {
	now := &operate.Partitions{}
	b, err := f.ask(cmd.Context(), operate.BucketPartitions, append([]string{bucket}, change...))
	if err == nil {
		err = json.Unmarshal(b, now)
	}
	switch {
	case now.Invalid:
		err = withCode(exitUsage, errors.New(now.Rejected))
	case now.Rejected != "":
		err = withCode(exitRefused, errors.New(now.Rejected))
	}
	return now, err
}

// await returns when no partition of the bucket is moving.
func (f *partitionFlags) await(cmd *cobra.Command, now *operate.Partitions) (_ *operate.Partitions, err error) {
	for told, pause := "", shardMovePoll; err == nil && now.Relocation != nil; pause = min(pause+pause/4, 10*time.Second) {
		if why := now.Relocation.Error; why != "" && why != told {
			told = why
			fmt.Fprintf(cmd.ErrOrStderr(), "The last attempt failed, and is repeated: %s\n", why)
		}
		select {
		case <-cmd.Context().Done():
			return nil, withCode(exitTimedOut, errors.New("the gateways continue: see `ashlar partition list`"))
		case <-time.After(pause):
		}
		now, err = f.change(cmd, now.Bucket)
	}
	return now, err
}

func partitionNumber(arg string) error {
	if _, err := strconv.ParseUint(arg, 10, 31); err != nil {
		return fmt.Errorf("%q: want the number of a partition, as `ashlar partition list` shows it", arg)
	}
	return nil
}

func partitionSplitCommand() *cobra.Command {
	var f partitionFlags
	return f.command(&cobra.Command{
		Use:   "split BUCKET [PARTITION]",
		Short: "Split one partition of a bucket, or each of them once",
		Long: `Split one partition of a bucket, or each of them once.

Partitions split automatically as they grow; use this command to prepare for a large import, or to
spread a busy bucket over more hosts. The halves go to the smallest shards. A gateway does the work
while the bucket is in use. A split cannot be undone, and more partitions make listings slower.`,
		Example: "  ashlar partition split photos --wait",
		Args:    cobra.RangeArgs(1, 2),
	}, func(args []string, now *operate.Partitions) (changes [][]string, err error) {
		if len(args) == 1 {
			return [][]string{{"split", args[0]}}, partitionNumber(args[0])
		}
		for _, p := range now.Partitions.Partitions {
			changes = append(changes, []string{"split", strconv.Itoa(p.Number)})
		}
		return changes, nil
	})
}

func partitionMoveCommand() *cobra.Command {
	var f partitionFlags
	var to int
	cmd := f.command(&cobra.Command{
		Use:     "move BUCKET PARTITION --to SHARD",
		Short:   "Move a partition of a bucket to another metadata shard",
		Example: "  ashlar partition move photos 2 --to 17 --wait",
		Args:    exactArgs(2, "a bucket and the number of a partition"),
	}, func(args []string, _ *operate.Partitions) ([][]string, error) {
		if to < 0 {
			return nil, errors.New("want --to with the number of a shard, as `ashlar shard list` shows it")
		}
		return [][]string{{"move", args[0], fmt.Sprint(to)}}, partitionNumber(args[0])
	})
	cmd.Flags().IntVar(&to, "to", -1, "shard that receives it")
	return cmd
}

func partitionCancelCommand() *cobra.Command {
	var f partitionFlags
	return f.command(&cobra.Command{
		Use:   "cancel BUCKET",
		Short: "Cancel the split or move in a bucket while its rows are being copied",
		Args:  exactArgs(1, "a bucket"),
	}, func([]string, *operate.Partitions) ([][]string, error) { return [][]string{{"cancel"}}, nil })
}
