package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	placement "ashlar/placement/client"
	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
)

func memberCommand() *cobra.Command {
	return group("member", "List, add, replace and remove placement members",
		memberListCommand(), memberAddCommand(), memberReplaceCommand(), memberRemoveCommand())
}

// withMembers runs a command with a client of the quorum and its present members.
func withMembers(cmd *cobra.Command, do func(q *connect.Quorum, members []placement.Member, args []string) error) *cobra.Command {
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, args []string) error {
		members, err := q.Members(ctx)
		if err != nil {
			return err
		}
		return exit.ByKind(do(q, members, args))
	})
}

func memberListCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the placement members", Args: cobra.NoArgs}
	return withMembers(addJSON(cmd), func(_ *connect.Quorum, members []placement.Member, _ []string) error {
		if wantsJSON(cmd) {
			return ui.JSON(cmd.OutOrStdout(), members)
		}
		w := ui.NewTable(cmd.OutOrStdout())
		w.Line("MEMBER\tSTATE\tRPC\tPEER")
		for _, m := range members {
			w.Line("%s\t%s\t%s\t%s", m.Name, m.State, m.RPC, m.Peer)
		}
		return w.Flush()
	})
}

func memberAddCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "add NAME HOST",
		Short: "Add a placement member, and print its configuration",
		Long: `Add a placement member, and print its placement.toml.

Save the file on the new server, give it a placement certificate, and start ashlar-placement.
The member copies the state and then votes. The other servers learn its address. Without internal
TLS, they forget it when they restart, so add it to "placement" in each daemon.toml and
gateway.toml. For the other members' placement.toml, see docs/reference/placement-members.md.`,
		Example: "  ashlar member add p4 10.0.0.4",
		Args:    exactArgs(2, "a name and the address of its server"),
	}
	peerPort := cmd.Flags().Uint16("peer-port", 7101, "port for the other members")
	rpcPort := cmd.Flags().Uint16("rpc-port", 7102, "port for hosts, gateways and commands")
	return withMembers(cmd, func(q *connect.Quorum, members []placement.Member, args []string) error {
		if strings.ContainsAny(args[1], ":/") && net.ParseIP(args[1]) == nil {
			return exit.Errorf(exit.Usage, "%q: want an IP address or a host name; --peer-port and --rpc-port set the ports", args[1])
		}
		added := placement.Member{Name: args[0], Peer: "http://" + net.JoinHostPort(args[1], fmt.Sprint(*peerPort)), RPC: net.JoinHostPort(args[1], fmt.Sprint(*rpcPort))}
		st, err := q.Status(cmd.Context())
		if err != nil {
			return err
		}
		if err := q.AddMember(cmd.Context(), added.Name, added.Peer, added.RPC); err != nil {
			return err
		}
		var file, rpc strings.Builder
		fmt.Fprintf(&file, "name = %q\ncluster = %q\ndir = \"/var/lib/ashlar/placement\"\njoin-only = true\n", added.Name, st.Cluster)
		if q.Identity != nil {
			fmt.Fprintln(&file, `tls-dir = "/var/lib/ashlar/placement/tls"`)
		} else {
			fmt.Fprintln(&file, `tls-mode = "off"`)
		}
		if net.ParseIP(args[1]) == nil {
			fmt.Fprintf(&file, "listen-peer = \"0.0.0.0:%d\"\n", *peerPort)
		}
		fmt.Fprint(&file, "\n[peers]\n")
		for _, m := range append(slices.DeleteFunc(members, func(m placement.Member) bool { return m.Name == added.Name }), added) {
			fmt.Fprintf(&file, "%q = %q\n", m.Name, m.Peer)
			fmt.Fprintf(&rpc, "%q = %q\n", m.Name, m.RPC)
		}
		if !st.Formed {
			fmt.Fprintln(cmd.ErrOrStderr(), "The cluster is not formed yet: append [new-cluster] of the other members to the file.")
		}
		fmt.Fprintf(cmd.ErrOrStderr(), forThisMachine("%s may join. Save this as %s/placement.toml on its server, and start ashlar-placement there.\n"), added.Name, connect.ConfigDir)
		return say(cmd, "%s\n[rpc]\n%s", &file, &rpc)
	})
}

func memberRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a placement member permanently",
		Long: `Remove a placement member permanently. If it is running, it exits.

A majority of the present members must be running. The removal is rejected with exit code 3 if no
majority of the remaining members is running, or if this is the last member.`,
		Args: exactArgs(1, "the name of a member"),
	}
	return withMembers(cmd, func(q *connect.Quorum, members []placement.Member, args []string) error {
		if len(members) == 1 && members[0].Name == args[0] {
			return exit.Errorf(exit.Rejected, "the last placement member cannot be removed")
		}
		if err := q.RemoveMember(cmd.Context(), args[0]); err != nil {
			return err
		}
		return say(cmd, "%s is no longer a member. On its server, delete %s/placement.toml and /var/lib/ashlar/placement.\n", args[0], connect.ConfigDir)
	})
}

func memberReplaceCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replace NAME",
		Short: "Allow a member that lost its directory to rejoin the quorum",
		Long: `Allow a member that lost its directory to rejoin the quorum.

Such a member is rejected until you run this, because it has forgotten what it acknowledged.
A majority of the members must be running. Afterwards, start the member under the same name,
on the same or another server. It copies the state from the others and then votes, and they
learn its address. Replacing a running member is rejected with exit code 3.`,
		Example: "  ashlar member replace p3",
		Args:    exactArgs(1, "the name of a member, for example p3"),
	}
	return onQuorum(cmd, func(ctx context.Context, q *connect.Quorum, args []string) error {
		if err := q.ReplaceMember(ctx, args[0]); err != nil {
			return exit.ByKind(err)
		}
		return say(cmd, forThisMachine("%s may rejoin: start ashlar-placement on its machine, with an empty directory. `ashlar status` says when it votes.\n"), args[0])
	})
}
