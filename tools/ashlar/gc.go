package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ashlar/tools/operate"
)

func gcCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Show garbage, and why space is still in use",
		Long: `Show garbage, and why space is still in use.

Deleted and replaced data stays in its metadata shard's trash for trash-grace. Orphans, such as
the pieces of an interrupted upload, are found by a scan and freed after a second check.`,
	}
	var status, explain, empty askFlags
	cmd.AddCommand(
		status.command(&cobra.Command{
			Use:   "status",
			Short: "Show trash by shard, orphans by host, and when they are freed",
			Args:  cobra.NoArgs,
		}, operate.GarbageStatus, nil, func() rendered { return &operate.Garbage{} }),
		explain.command(&cobra.Command{
			Use:     "explain BUCKET/KEY|STRIPE",
			Short:   "Show whether a version, an upload or the trash holds an object's space",
			Example: "  ashlar gc explain photos/2026/stone.jpg\n  ashlar gc explain 2fba12c403e3909a7b4e31626446c8f4",
			Args:    exactArgs(1, "BUCKET/KEY or the id of a stripe"),
		}, operate.GarbageExplain, nil, func() rendered { return &operate.Held{} }),
		empty.command(&cobra.Command{
			Use:   "empty",
			Short: "Free the trash now, without waiting for trash-grace",
			Long: `Free the trash now, without waiting for trash-grace.

This cannot be undone. An earlier backup can no longer restore objects that were deleted, replaced
or rewritten since, so create a new one. Downloads of deleted or replaced objects that are in progress fail.

Data is still freed only if no row refers to it, and the metadata journal is waited for as usual.
What is deleted after the command stays for trash-grace.`,
			Args: cobra.NoArgs,
		}, operate.GarbageEmpty, nil, func() rendered { return &operate.Emptied{} }),
		gcReleaseCommand(),
	)
	return cmd
}

func gcReleaseCommand() *cobra.Command {
	var flags askFlags
	var acceptLoss bool
	cmd := flags.command(&cobra.Command{
		Use:   "release",
		Short: "After a restore, allow data newer than the backup to be freed",
		Long: `After a restore, allow data newer than the backup to be freed.

Objects written after the backup have pieces but no metadata. They are kept, and counted by
ashlar gc status, until you run this command. They are then freed as garbage. This cannot be
undone. After ashlar recover, the same holds for all pieces without metadata.

The command is rejected until the data check has found every object readable: the kept pieces
may be the only copy of an object that was rewritten or transitioned after the backup.`,
		Args: cobra.NoArgs,
	}, operate.GarbageRelease, func(_ *cobra.Command, args []string) ([]string, error) {
		if acceptLoss {
			args = []string{operate.AcceptDataLoss}
		}
		return args, nil
	}, func() rendered { return &operate.Restored{} })
	cmd.Flags().BoolVar(&acceptLoss, operate.AcceptDataLoss, false, "free the pieces even if they are the only copy of unreadable objects")
	return cmd
}

// rendered is an answer that can be printed for people.
type rendered interface{ Render(io.Writer) error }

// askFlags are those of a command that asks one question of package operate.
type askFlags struct {
	where   whereFlags
	members []string
	asJSON  bool
}

// command makes cmd ask a question and print the answer. What arguments makes of
// those of the command goes with the question; nil takes them as they are.
func (f *askFlags) command(cmd *cobra.Command, question string, arguments func(*cobra.Command, []string) ([]string, error), into func() rendered) *cobra.Command {
	f.where.add(cmd)
	cmd.Flags().StringSliceVar(&f.members, "placement", nil, "addresses of placement members")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print one line of JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if arguments != nil {
			if args, err = arguments(cmd, args); err != nil {
				return err
			}
		}
		b, err := f.ask(cmd.Context(), question, args)
		if err != nil {
			return err
		}
		if f.asJSON {
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n", b)
			return err
		}
		answer := into()
		if err := json.Unmarshal(b, answer); err != nil {
			return err
		}
		return answer.Render(cmd.OutOrStdout())
	}
	return cmd
}

// ask finds the cluster as `ashlar status` does.
func (f *askFlags) ask(ctx context.Context, question string, args []string) ([]byte, error) {
	remote, members, err := f.where.find(f.members)
	if err != nil {
		return nil, err
	}
	if remote != nil {
		return remote.Ask(ctx, question, args)
	}
	c, end, err := dialOperator(ctx, members)
	if err != nil {
		return nil, err
	}
	defer end()
	return operate.Do(ctx, c, question, args)
}

func dialOperator(ctx context.Context, members []string) (*operate.Cluster, func(), error) {
	id, err := ownIdentity()
	if err == nil {
		err = renewOperator(ctx, members, id)
	}
	if err != nil {
		return nil, nil, err
	}
	return operate.DialAs(ctx, members, id)
}
