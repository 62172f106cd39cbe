package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ashlar"
	placement "ashlar/placement/client"
	"ashlar/placement/layout"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cluster/rebalance"
)

func planCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show a plan that rebalances the data and rewrites it to its erasure code",
		Long: `Show a plan that rebalances the data and rewrites it to its erasure code.

Use this after adding disks, hosts, racks or zones, or after replacing disks with larger ones:
they get their share of the data only when a plan is applied. After a class got another erasure
code, or a bucket's compression was switched on or off, the plan also rewrites the stored versions.
This command changes nothing. A plan's name identifies its moves, erasure codes and compression
settings, so "ashlar apply" rejects an outdated plan.

To size a rewrite, the command reads up to about 200,000 versions, divided equally among the metadata
shards, for about 15 seconds at most. If it has not read all versions, the numbers are estimates.`,
		Args: cobra.NoArgs,
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		p, err := rebalance.NewPlan(ctx, q, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		return render(cmd, p)
	})
}

func applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply PLAN",
		Short: "Start a plan that rebalances or rewrites data",
		Long: `Start a plan that ashlar plan has shown.

New data uses the new disks too, immediately, and existing data follows in the background: see
ashlar moves. A rewrite waits for the rebalancing, and is done by the gateways. Reads and writes
continue. An outdated plan is rejected with exit code 4. Repeating the command does no harm, but
a plan that rebalances is outdated once part of the rebalancing has finished.`,
		Example: "  ashlar apply plan-3f9a12bc --wait",
		Args:    exactArgs(1, "the ID of a plan: `ashlar plan` shows it"),
	}
	wait := cmd.Flags().Bool("wait", false, "return when the plan is complete; progress goes to standard error")
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		applied, err := rebalance.Apply(ctx, q, args[0], *wait, progress(cmd))
		if err != nil {
			return err
		}
		return render(cmd, applied)
	})
}

func movesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "moves",
		Short: "Show, pause or throttle data movement",
		Long: `Show, pause or throttle data movement.

Data moves when a plan is applied, when disks are drained, and when disks or hosts are marked
out. Rewrites and lifecycle transitions count as moves. While moves are paused, rebuilds continue,
but no bucket partition begins to split, move or merge automatically.

By default, rebuilds, drains and rebalancing take the disk time that clients leave, and rewrites
and transitions get 32MiB a second for each disk. A budget that you set is a rate for each host.
It replaces these defaults, and limits all these kinds of work.`,
		Args: cobra.NoArgs,
	}
	cmd.AddCommand(movesPauseCommand("pause", "Pause data movement; rebuilds continue", true),
		movesPauseCommand("resume", "Resume data movement", false), movesBudgetCommand())
	return changingMoves(cmd, func(context.Context, *placement.Client) error { return nil })
}

func movesPauseCommand(verb, short string, paused bool) *cobra.Command {
	return changingMoves(&cobra.Command{Use: verb, Short: short, Args: cobra.NoArgs}, func(ctx context.Context, c *placement.Client) error {
		_, err := c.PauseMoves(ctx, paused)
		return err
	})
}

func movesBudgetCommand() *cobra.Command {
	var bytes int64
	cmd := &cobra.Command{
		Use:     "budget SIZE|default",
		Short:   "Set each host's I/O limit per second for moves and rebuilds",
		Example: "  ashlar moves budget 200MiB\n  ashlar moves budget default",
		Args: func(cmd *cobra.Command, args []string) error {
			if err := exactArgs(1, "a size, for example 200MiB, or default")(cmd, args); err != nil || args[0] == "default" {
				return err
			}
			return exit.With(exit.Usage, sizeFlag{&bytes}.Set(args[0]))
		},
	}
	return changingMoves(cmd, func(ctx context.Context, c *placement.Client) error {
		_, err := c.SetMoveBytes(ctx, uint64(bytes))
		if ashlar.Is(err, ashlar.Invalid) {
			return exit.With(exit.Usage, err)
		}
		return err
	})
}

// changingMoves makes cmd run do, which changes a setting of the moves, and then print their state.
func changingMoves(cmd *cobra.Command, do func(context.Context, *placement.Client) error) *cobra.Command {
	return onQuorum(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, _ []string) error {
		if err := do(ctx, q.Client); err != nil {
			return err
		}
		m, err := rebalance.CurrentMoves(ctx, q, cmd.ErrOrStderr())
		if err != nil {
			return err
		}
		return render(cmd, m)
	})
}

func rackCommand() *cobra.Command {
	return group("rack", "Maintain or drain the hosts of a rack",
		drainCommand("rack", "ZONE/RACK", "a/r1", rebalance.Drain{Hosts: true, Find: rebalance.RackDisks}), maintenanceCommand("rack", "ZONE/RACK", "a/r1"))
}

func diskDrainCommand() *cobra.Command {
	return drainCommand("disk", "DISK", "b1/d02", rebalance.Drain{Find: rebalance.DiskNamed})
}

func drainCommand(noun, arg, example string, drain rebalance.Drain) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain " + arg,
		Short: "Give the data of a " + noun + " to other disks, so that it can be removed",
		Long: `Give the data of a ` + noun + ` to other disks, so that it can be removed.

Reads and writes continue. The drain is rejected with exit code 3 if the other disks cannot hold the
data, and without --accept-less-redundancy also if the cluster would tolerate fewer failures.
New data goes elsewhere immediately. If you repeat the command, the running drain continues.`,
		Example: "  ashlar " + noun + " drain " + example + " --wait",
		Args:    exactArgs(1, "the name of a "+noun+", for example "+example),
	}
	if drain.Hosts {
		cmd.Long += "\n\nThe drain does not move metadata replicas. Once the disks are empty, the command says what to do\n" +
			"about those. To see that advice, pass --wait, or repeat the command later."
	}
	f := cmd.Flags()
	f.BoolVar(&drain.Wait, "wait", false, "return when it is empty; progress goes to standard error")
	f.BoolVar(&drain.Cancel, "cancel", false, "stop the drain; data that has finished moving stays on the other disks")
	f.BoolVar(&drain.AcceptLess, "accept-less-redundancy", false, "proceed even if the cluster tolerates fewer failures without it")
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		drain.Name = args[0]
		out := cmd.OutOrStdout()
		if wantsJSON(cmd) {
			out = io.Discard
		}
		result, err := drain.Run(ctx, q, out, progress(cmd))
		if result != nil {
			err = errors.Join(printResult(cmd, result, ""), err)
		}
		return err
	})
}

// groupsReport is the response of `ashlar placement-groups --json`.
type groupsReport struct {
	Groups int          `json:"groups"`
	Disks  int          `json:"disks"`
	Epoch  ashlar.Epoch `json:"epoch"`
	layout.Evenness
}

func placementGroupsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "placement-groups",
		Short: "Show the number of placement groups and how evenly they are spread",
		Args:  cobra.NoArgs,
	}
	cmd.AddCommand(placementGroupsDoubleCommand())
	return onFormed(addJSON(cmd), func(_ context.Context, q *connect.Quorum, _ []string) error {
		m := q.Map()
		r := groupsReport{Groups: len(m.Groups), Disks: len(layout.Disks(m)), Epoch: m.Epoch, Evenness: layout.Even(m)}
		return printResult(cmd, r, fmt.Sprintf("%d groups on %d disks\nThe fullest disk has %.2f of the mean for its size, the emptiest %.2f.\n", r.Groups, r.Disks, r.Fullest, r.Emptiest))
	})
}

func placementGroupsDoubleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "double",
		Short: "Double the number of placement groups while the cluster runs",
		Long: `Double the number of placement groups while the cluster runs.

Each placement group becomes two on the same disks. No data moves, and reads and writes
continue. Smaller groups can be spread more evenly when disks are lost or added. The cluster
map grows accordingly, and the number cannot be halved again. In a large cluster,
"ashlar plan" then proposes to move the halves apart, so that more disks share a rebuild. That moves
about half of the data. One plan covers up to about 65,000 positions: apply plans until nothing is
left to move.`,
		Args: cobra.NoArgs,
	}
	return onFormed(cmd, func(ctx context.Context, q *connect.Quorum, _ []string) error {
		groups := len(q.Map().Groups)
		if _, err := q.DoubleGroups(ctx, 2*groups); err != nil {
			return exit.RejectedIf(err, ashlar.Denied, ashlar.Invalid)
		}
		return say(cmd, "%d groups are %d now\n", groups, 2*groups)
	})
}
