package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ashlar"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/maintenance"
	"ashlar/tools/internal/cluster/rebalance"
)

func hostCommand() *cobra.Command {
	return group("host", "Stop, maintain, drain or remove hosts",
		drainCommand("host", "HOST", "a1", rebalance.Drain{Hosts: true, Find: rebalance.HostDisks}), hostRemoveCommand(),
		okToStopCommand(), maintenanceCommand("host", "HOST", "a1"), declareLostCommand(), outAfterCommand())
}

func hostRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove HOST",
		Short: "Remove a permanently lost or drained host from the cluster",
		Long: `Remove a permanently lost or drained host from the cluster.

Its storage certificate is revoked, unless another host uses one of the same name. The host's name
may be used again with a new certificate.

The command is rejected with exit code 3 and the reason while the host is online, while its data
is not yet on other disks, and while it has a metadata replica. If one of its disks later
appears in another host, that disk is accepted with its data.`,
		Example: "  ashlar host remove a1",
		Args:    exactArgs(1, "the name of a host, for example a1"),
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		r, text, err := maintenance.Remove(ctx, q, args[0])
		if err != nil {
			return err
		}
		return printResult(cmd, r, text)
	})
}

// onHosts runs cmd with the hosts that its arguments, --rack and --zone select. The arguments
// are racks if the noun says so.
func onHosts(cmd *cobra.Command, noun string, run quorumFunc) *cobra.Command {
	racks := cmd.Flags().StringArray("rack", nil, "all hosts of a rack, written as ZONE/RACK")
	zones := cmd.Flags().StringArray("zone", nil, "all hosts of a zone")
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if len(args)+len(*racks)+len(*zones) == 0 {
			return exit.Errorf(exit.Usage, "%s wants the names of hosts, --rack or --zone", cmd.CommandPath())
		}
		return nil
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) error {
		if noun == "rack" {
			*racks, args = append(*racks, args...), nil
		}
		hosts, err := maintenance.Select(q.Map(), args, *racks, *zones)
		if err != nil {
			return exit.With(exit.Usage, err)
		}
		return exit.ByKind(run(ctx, q, hosts))
	})
}

func okToStopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ok-to-stop [HOST...]",
		Short: "Check whether hosts can be stopped now",
		Long: `Check whether hosts can be stopped together now.

The exit code is 0 if every object stays readable, PUTs are still accepted, and the placement
quorum keeps its majority. It is 3 if not, or if that is not known yet.
The check includes hosts and disks that are offline already, unfinished repairs and moves,
metadata replicas, and placement members on the same servers. It does not check whether a gateway
would be left, and it changes nothing.`,
		Example: "  ashlar host ok-to-stop a1\n  ashlar host ok-to-stop --rack a/r1",
	}
	return onHosts(cmd, "host", func(ctx context.Context, q *connect.Quorum, hosts []string) error {
		stop, err := q.OkToStop(ctx, hosts)
		if err != nil {
			return err
		}
		if err := printResult(cmd, stop, maintenance.StopText(stop)); err != nil || stop.OK {
			return err
		}
		return exit.Silently(exit.Rejected)
	})
}

// maintenanceCommand takes hosts as arguments, or racks.
func maintenanceCommand(noun, arg, example string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "maintenance [" + arg + "...] --for DURATION | --end",
		Short: "Hold off the rebuild of a " + noun + " for a stated time",
		Long: `Hold off the rebuild of a ` + noun + ` for a stated time.

For that time, at most 30d, Ashlar marks neither the hosts nor their disks out, so their data has
less redundancy while they are down. A rebuild that has begun continues. A host that is still
down at the end is rebuilt elsewhere. The maintenance lasts across restarts, and another --for sets
a new end. The command stops no service, and prints whether the hosts can be stopped now.`,
		Example: "  ashlar " + noun + " maintenance " + example + " --for 2h\n  ashlar " + noun + " maintenance " + example + " --end",
	}
	hold := cmd.Flags().Duration("for", 0, "how long the rebuild is held off, for example 30m, 2h or 1d")
	end := cmd.Flags().Bool("end", false, "end the maintenance now")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if *end == cmd.Flags().Changed("for") {
			return exit.Errorf(exit.Usage, "%s wants either --for, for example --for 2h, or --end", cmd.CommandPath())
		}
		if !*end {
			_, err = maintenance.ParseHold(ui.ExactDuration(*hold))
		}
		return err
	}
	return onHosts(cmd, noun, func(ctx context.Context, q *connect.Quorum, hosts []string) error {
		r, err := maintenance.Set(ctx, q.Client, hosts, *hold)
		if err != nil {
			return err
		}
		return printResult(cmd, r, r.Text())
	})
}

// declaredLost is the response of `ashlar host declare-lost --json`.
type declaredLost struct {
	Hosts []string     `json:"hosts"`
	Epoch ashlar.Epoch `json:"epoch"`
}

func declareLostCommand() *cobra.Command {
	const risk = `If the hosts are only cut off, the rebuild needlessly uses network and free space, and it
may put more pieces into one zone than the placement rules allow. Nothing on their disks is
erased, and a host that returns joins the cluster again.`
	cmd := &cobra.Command{
		Use:   "declare-lost [HOST...]",
		Short: "Rebuild the data of hosts that are down, even if a partition is suspected",
		Long: `Mark hosts out now if they are down, and rebuild their data and metadata on other hosts.

Use it when hosts or a zone are destroyed and status shows PARTITION_SUSPECTED. It is rejected
with exit code 3 if one of the hosts is up, and without --accept-data-loss also while any data
of the cluster is unreadable.

` + risk,
		Example: "  ashlar host declare-lost c1 c2\n  ashlar host declare-lost --zone c",
	}
	acceptLoss := cmd.Flags().Bool("accept-data-loss", false, "continue although some data cannot be rebuilt without these hosts")
	return onHosts(cmd, "host", func(ctx context.Context, q *connect.Quorum, hosts []string) error {
		epoch, err := q.DeclareLost(ctx, hosts, *acceptLoss)
		if err != nil {
			return err
		}
		return printResult(cmd, declaredLost{hosts, epoch},
			fmt.Sprintf("%s: marked out. Ashlar rebuilds the data on other hosts.\n%s\nNext:  ashlar status\n", ui.Some(hosts), risk))
	})
}

// outAfter is the response of `ashlar host out-after --json`.
type outAfter struct {
	Seconds float64 `json:"out_after_seconds"`
}

func outAfterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "out-after [DURATION]",
		Short:   "Show or set how long a host may be down before its data is rebuilt",
		Example: "  ashlar host out-after 30m",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return nil
			}
			return exactArgs(1, "at most one duration, for example 30m")(cmd, args)
		},
	}
	return onFormed(addJSON(cmd), func(ctx context.Context, q *connect.Quorum, args []string) (err error) {
		d := q.Map().Settings.OutAfter
		if len(args) == 1 {
			if d, err = maintenance.ParseHold(args[0]); err != nil {
				return err
			}
			if _, err := q.SetOutAfter(ctx, d); err != nil {
				return exit.ByKind(err)
			}
		}
		return printResult(cmd, outAfter{d.Seconds()}, fmt.Sprintf("A host is marked out when it has been down for %v, a failed disk after a tenth of that.\n", d))
	})
}
