package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	placement "ashlar/placement/client"
)

func memberCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "member", Short: "List, add and remove placement members"}
	cmd.AddCommand(memberListCommand(), memberAddCommand(), memberRemoveCommand())
	return cmd
}

// withMembers runs a command with a client of the quorum and its present members.
func withMembers(cmd *cobra.Command, do func(c *placement.Client, members []placement.Member, args []string) error) *cobra.Command {
	var quorum quorumFlags
	quorum.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := quorum.client(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		members, err := c.Members(cmd.Context())
		if err != nil {
			return err
		}
		return withKindCode(do(c, members, args))
	}
	return cmd
}

func memberListCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the placement members", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print one line of JSON")
	return withMembers(cmd, func(_ *placement.Client, members []placement.Member, _ []string) error {
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(members)
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "MEMBER\tSTATE\tRPC\tPEER")
		for _, m := range members {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", m.Name, m.State, m.RPC, m.Peer)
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
The member copies the state and then votes. The other servers need no change.`,
		Example: "  ashlar member add p4 10.0.0.4",
		Args:    exactArgs(2, "a name and the address of its server"),
	}
	peerPort := cmd.Flags().Uint16("peer-port", 7101, "port for the other members")
	rpcPort := cmd.Flags().Uint16("rpc-port", 7102, "port for hosts, gateways and commands")
	return withMembers(cmd, func(c *placement.Client, members []placement.Member, args []string) error {
		if strings.ContainsAny(args[1], ":/") && net.ParseIP(args[1]) == nil {
			return withCode(exitUsage, fmt.Errorf("%q: want an IP address or a host name; --peer-port and --rpc-port set the ports", args[1]))
		}
		added := placement.Member{Name: args[0], Peer: "http://" + net.JoinHostPort(args[1], fmt.Sprint(*peerPort)), RPC: net.JoinHostPort(args[1], fmt.Sprint(*rpcPort))}
		st, err := c.Status(cmd.Context())
		if err != nil {
			return err
		}
		if err := c.AddMember(cmd.Context(), added.Name, added.Peer, added.RPC); err != nil {
			return err
		}
		var file, rpc strings.Builder
		fmt.Fprintf(&file, "name = %q\ncluster = %q\ndir = \"/var/lib/ashlar/placement\"\njoin-only = true\n", added.Name, st.Cluster)
		if id, _ := ownIdentity(); id != nil { // the client has reported an error
			fmt.Fprintln(&file, `tls-dir = "/var/lib/ashlar/placement/tls"`)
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
		fmt.Fprintf(cmd.ErrOrStderr(), "%s may join. Save this as %s/placement.toml on its server, and start ashlar-placement there.\n", added.Name, configDir)
		_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s\n[rpc]\n%s", &file, &rpc)
		return err
	})
}

func memberRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a placement member permanently",
		Long: `Remove a placement member permanently. If it is running, it exits.

The removal is rejected with exit code 3 if no majority of the remaining members is running.`,
		Args: exactArgs(1, "the name of a member"),
	}
	return withMembers(cmd, func(c *placement.Client, members []placement.Member, args []string) error {
		if len(members) == 1 && members[0].Name == args[0] {
			return withCode(exitRefused, errors.New("the last placement member cannot be removed"))
		}
		if err := c.RemoveMember(cmd.Context(), args[0]); err != nil {
			return err
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "%s is no longer a member. On its server, delete %s/placement.toml and /var/lib/ashlar/placement.\n", args[0], configDir)
		return err
	})
}
